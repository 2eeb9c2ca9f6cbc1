{{/*
KEDA's triggers for one worker, as a JSON list. Takes the root context and the process.
The Deployment gets the largest number of pods that any trigger asks for. With the type AverageValue, that is the
query's value divided by the threshold. With the type Value, it is that quotient times the present number of pods.
*/}}
{{- define "codeconvoy.triggers" -}}
{{- $root := index . 0 -}}
{{- $process := index . 1 -}}
{{- $series := include "codeconvoy.series" $root -}}
{{- $tasksPerPod := $process.autoscaling.tasksPerPod | default $process.concurrency | int -}}
{{- $tasks := printf `sum(convoy_open_tasks{%s,role="%s",status=~"dispatched|last_call|merging"})` $series $process.name -}}
{{- $triggers := list (dict "type" "AverageValue" "threshold" $tasksPerPod "query" $tasks) -}}

{{- if eq (splitList "." $process.name | first) "runner" -}}
  {{- /*
  Tasks, such as trial runs, reach only one pod for each partition. Queued changes only start the first pod: one
  gate takes any number of them.
  */ -}}
  {{- $queued := printf `sum(convoy_open_tasks{%s,role="%s",status="queued"})` $series $process.name -}}
  {{- $tasks = printf "clamp_max(%s, %d) > 0 or clamp_max(%s, 1)" $tasks (mul $tasksPerPod $root.Values.partitions) $queued -}}

  {{- /* A pod for each busy runner and, if none is idle, for each waiting piece. */ -}}
  {{- $pool := printf `%s,pool="%s"` $series (splitList "." $process.name | rest | join "") -}}
  {{- $busy := printf `sum(convoy_runners{%s,state="busy"})` $pool -}}
  {{- $pieces := printf `%s + sum(convoy_pieces_waiting{%s}) * (sum(convoy_runners{%s,state="idle"}) == bool 0)` $busy $pool $pool -}}

  {{- /* Kubernetes may stop a busy pod instead of an idle one, so all pods stay while any runner is busy. */ -}}
  {{- $keep := printf "clamp_max(%s, 1)" $busy -}}

  {{- $triggers = list
    (dict "type" "AverageValue" "threshold" $tasksPerPod "query" $tasks)
    (dict "type" "AverageValue" "threshold" 1 "query" $pieces)
    (dict "type" "Value" "threshold" 1 "query" $keep)
  -}}
{{- end -}}
{{- toJson $triggers -}}
{{- end -}}
