{{- range include "codeconvoy.namespaces" . | fromJsonArray }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $.Release.Name | quote }}
  namespace: {{ quote . }}
  labels:
    {{- include "codeconvoy.labels" $ | nindent 4 }}
data:
  {{- include "codeconvoy.config" $ | nindent 2 }}
{{- end }}
