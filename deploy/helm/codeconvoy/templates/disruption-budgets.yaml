{{- range include "codeconvoy.processes" . | fromJson }}
{{- if .disruptionBudget.enabled }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "codeconvoy.metadata" (list $ .) | nindent 2 }}
spec:
  maxUnavailable: {{ toJson .disruptionBudget.maxUnavailable }}
  {{- /* While Kafka or Redis is unavailable no pod is ready, which must not block the drain of a node. */}}
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      {{- include "codeconvoy.selectorLabels" (list $ .) | nindent 6 }}
{{- end }}
{{- end }}
