{{- if .Values.monitoring.alerts.enabled }}
{{- /* One Prometheus may watch several fleets, so each metric of the rules gets this fleet's matchers. */}}
{{- $series := include "codeconvoy.series" . }}
{{- $groups := (.Files.Get "files/alerts.yml" | fromYaml).groups }}
{{- range $groups }}
  {{- range .rules }}
    {{- /* A pod that never starts can't sign in with the fleet, but the chart knows that it should run. */}}
    {{- if and (eq .alert "ConvoyIntakeMissing") ($.Values.tickets).repositories }}
      {{- $own := printf "convoy_ticket_intake_up{owner=%q,group=%q}" $.Values.tickets.owner $.Values.tickets.group }}
      {{- $_ := set . "expr" (printf "%s or max by (owner, group) (absent(%s))" (trim .expr) $own) }}
    {{- end }}
    {{- $marked := regexReplaceAll `(convoy_\w+)(\{([^}]*)\})?` .expr "${1}{<fleet>,${3}}" }}
    {{- $_ := set . "expr" ($marked | replace ",}" "}" | replace "<fleet>" $series | trim) }}
    {{- $_ := set .labels "fleet" (printf "%s/%s" $.Release.Namespace $.Release.Name) }}
  {{- end }}
{{- end }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ quote .Release.Name }}
  namespace: {{ quote .Release.Namespace }}
  labels:
    {{- toYaml (merge (deepCopy .Values.monitoring.alerts.labels) (include "codeconvoy.labels" . | fromYaml)) | nindent 4 }}
spec:
  groups:
    {{- toYaml $groups | nindent 4 }}
{{- end }}
