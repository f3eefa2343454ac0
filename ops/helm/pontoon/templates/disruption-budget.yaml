# Any two nodes may hold the majority of a region.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "pontoon.name" . }}
  labels: {{- include "pontoon.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "pontoon.selector" . | nindent 6 }}
