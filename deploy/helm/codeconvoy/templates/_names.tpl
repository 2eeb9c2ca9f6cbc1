{{/*
The name of a process's objects. Takes the root context and the process's name.
KEDA prefixes the name with nine characters and allows 63, so a longer one is cut and made unique.
*/}}
{{- define "codeconvoy.fullname" -}}
{{- $name := printf "%s-%s" (index . 0).Release.Name (index . 1) -}}
{{- if gt (len $name) 54 -}}
  {{- $name = printf "%s-%s" (trunc 45 $name) (sha256sum $name | trunc 8) -}}
{{- end -}}
{{- $name -}}
{{- end -}}

{{/* The labels that select all pods of the release. */}}
{{- define "codeconvoy.releaseLabels" -}}
app.kubernetes.io/name: {{ .Chart.Name }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{/* The labels that select the pods of one process. Takes the root context and the process. */}}
{{- define "codeconvoy.selectorLabels" -}}
{{ include "codeconvoy.releaseLabels" (index . 0) }}
app.kubernetes.io/component: {{ (index . 1).name | quote }}
{{- end -}}

{{/* The labels of every object. */}}
{{- define "codeconvoy.labels" -}}
{{ include "codeconvoy.releaseLabels" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" }}
{{- end -}}

{{/* The metadata of a process's objects. Takes the root context and the process. */}}
{{- define "codeconvoy.metadata" -}}
{{- $process := index . 1 -}}
name: {{ $process.fullname }}
namespace: {{ $process.namespace | quote }}
labels:
  {{- include "codeconvoy.labels" (index . 0) | nindent 2 }}
  app.kubernetes.io/component: {{ $process.name | quote }}
{{- end -}}

{{/* The PromQL matchers for this fleet's series. A PodMonitor's job is its namespace and name. */}}
{{- define "codeconvoy.series" -}}
{{- if not (or .Values.monitoring.selector .Values.monitoring.podMonitor.enabled) -}}
  {{- fail "Alerts and autoscaling need this fleet's metrics. Set monitoring.podMonitor.enabled, or monitoring.selector if you scrape the pods yourself" -}}
{{- end -}}
{{- .Values.monitoring.selector | default (printf "job=\"%s/%s\"" .Release.Namespace .Release.Name) -}}
{{- end -}}
