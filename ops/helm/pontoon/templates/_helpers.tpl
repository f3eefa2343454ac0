{{/* The name of the objects. A pod's label of its revision adds 11 characters, and may have 63. */}}
{{- define "pontoon.name" -}}
{{- $name := ternary .Release.Name (printf "%s-pontoon" .Release.Name) (contains "pontoon" .Release.Name) -}}
{{- if gt (len $name) 52 }}{{ fail (printf "the name %s has more than 52 characters" $name) }}{{ end -}}
{{- $name -}}
{{- end -}}

{{/* The domain below which each pod has its name. */}}
{{- define "pontoon.domain" -}}
{{ include "pontoon.name" . }}-peers.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end -}}

{{- define "pontoon.selector" -}}
app.kubernetes.io/name: pontoon
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{- define "pontoon.labels" -}}
{{ include "pontoon.selector" . }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ .Chart.Name }}-{{ .Chart.Version }}
{{- end -}}
