# The first address for clients, which then learn the addresses of the pods.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "pontoon.name" . }}
  labels: {{- include "pontoon.labels" . | nindent 4 }}
spec:
  selector: {{- include "pontoon.selector" . | nindent 4 }}
  ports:
    - {name: main, port: 2379, targetPort: main}
---
# The names of the pods. Nodes must find each other before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "pontoon.name" . }}-peers
  labels: {{- include "pontoon.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "pontoon.selector" . | nindent 4 }}
  ports:
    - {name: main, port: 2379, targetPort: main}
