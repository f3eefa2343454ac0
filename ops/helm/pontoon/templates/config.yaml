{{- $name := include "pontoon.name" . -}}
{{- $nodes := list -}}
{{- range until (int .Values.replicas) -}}
{{- $nodes = append $nodes (printf "%s-%d.%s:2379" $name . (include "pontoon.domain" $)) -}}
{{- end -}}
# The list of nodes is here and not in the pods' template, so that a change of `replicas` restarts no pod.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-nodes
  labels: {{- include "pontoon.labels" . | nindent 4 }}
data:
  PONTOON_JOIN: {{ join "," $nodes | quote }}
  # Never 0: a pod that starts without a list must fail, and not found a cluster.
  PONTOON_BOOTSTRAP_EXPECT: {{ max 1 (len $nodes) | quote }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-config
  labels: {{- include "pontoon.labels" . | nindent 4 }}
data:
  pontoon.toml: {{ .Values.config | toJson }}
