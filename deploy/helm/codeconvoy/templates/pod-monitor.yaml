{{- if .Values.monitoring.podMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ quote .Release.Name }}
  namespace: {{ quote .Release.Namespace }}
  labels:
    {{- toYaml (merge (deepCopy .Values.monitoring.podMonitor.labels) (include "codeconvoy.labels" . | fromYaml)) | nindent 4 }}
spec:
  namespaceSelector:
    matchNames: {{ include "codeconvoy.namespaces" . }}
  selector:
    matchLabels:
      {{- include "codeconvoy.releaseLabels" . | nindent 6 }}
  podMetricsEndpoints:
    - port: metrics
      path: /metrics
      interval: {{ .Values.monitoring.podMonitor.interval }}
{{- end }}
