{{- range include "codeconvoy.processes" . | fromJson }}
{{- if hasKey . "autoscaling" }}
{{- $least := dig "minReplicas" 1 .autoscaling | int }}
{{- $most := int .autoscaling.maxReplicas }}
{{- /* Runners get the pieces of a check without a partition. */}}
{{- if and (gt $most (int $.Values.partitions)) (ne (splitList "." .name | first) "runner") }}
  {{- fail (printf "workers.%s.autoscaling.maxReplicas is %d, but only one pod for each of the %d partitions gets tasks. Lower it, and raise the role's concurrency" .name $most (int $.Values.partitions)) }}
{{- end }}
{{- if gt $least $most }}
  {{- fail (printf "workers.%s.autoscaling.minReplicas is above maxReplicas. Lower it to %d or less" .name $most) }}
{{- end }}
{{- $series := include "codeconvoy.series" $ }}
{{- $address := required "Set keda.prometheusAddress to the URL of the Prometheus that scrapes this fleet" $.Values.keda.prometheusAddress }}
---
apiVersion: keda.sh/v1alpha1
kind: ScaledObject
metadata:
  {{- include "codeconvoy.metadata" (list $ .) | nindent 2 }}
spec:
  scaleTargetRef:
    name: {{ .fullname }}
  minReplicaCount: {{ $least }}
  maxReplicaCount: {{ $most }}
  pollingInterval: 15
  cooldownPeriod: {{ int $.Values.keda.scaleDownSeconds }}
  advanced:
    horizontalPodAutoscalerConfig:
      behavior:
        scaleDown:
          stabilizationWindowSeconds: {{ int $.Values.keda.scaleDownSeconds }}
  triggers:
    {{- range include "codeconvoy.triggers" (list $ .) | fromJsonArray }}
    {{- /*
    An idle role has no series. `convoy_jobs` makes that 0, but only while an orchestrator is scraped: without one
    the query is empty, and KEDA stops no pod.
    */}}
    {{- $trigger := dict
      "serverAddress" $address
      "query" (printf "%s or 0 * sum(convoy_jobs{%s})" .query $series)
      "threshold" (.threshold | int | toString)
      "ignoreNullValues" "false"
    }}
    - type: prometheus
      metricType: {{ .type }}
      metadata:
        {{- toYaml (merge $trigger $.Values.keda.metadata) | nindent 8 }}
      {{- with $.Values.keda.authenticationRef }}
      authenticationRef:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    {{- end }}
{{- end }}
{{- end }}
