{{/* The arguments of `convoy`, as YAML. Takes the root context and a process, as the next two do. */}}
{{- define "codeconvoy.args" -}}
{{- $root := index . 0 -}}
{{- $process := index . 1 -}}
{{- if eq $process.kind "board" -}}
  {{- $args := list "board" "--host" "0.0.0.0" "--port" "8080" -}}
  {{- $service := printf "%s.%s" $process.fullname $process.namespace -}}
  {{- $hosts := list $process.fullname $service (printf "%s.svc" $service) $process.ingress.host -}}
  {{- range concat $hosts $process.allowedHosts | compact | uniq -}}
    {{- $args = concat $args (list "--allowed-host" .) -}}
  {{- end -}}
  {{- toYaml (ternary (append $args "--read-only") $args $process.readOnly) -}}
{{- else if eq $process.kind "tickets" -}}
  {{- $options := list "--label" $process.label "--name" $process.group "--owner" $process.owner -}}
  {{- toYaml (concat (list "tickets") $process.repositories $options $process.extraArgs) -}}
{{- else if eq $process.kind "worker" -}}
  {{- toYaml (list "worker" $process.name) -}}
{{- else -}}
  {{- toYaml (list $process.name) -}}
{{- end -}}
{{- end -}}

{{/* The variables of a container, as YAML. */}}
{{- define "codeconvoy.env" -}}
{{- $values := (index . 0).Values -}}
{{- $process := index . 1 -}}
{{- $env := dict
  "CONVOY_KAFKA" (required "Set kafka.bootstrapServers to the HOST:PORT of your brokers" $values.kafka.bootstrapServers)
  "CONVOY_PREFIX" $values.prefix
  "CONVOY_PARTITIONS" $values.partitions
  "CONVOY_ROLES" "/etc/codeconvoy/config/roles.toml"
  "CONVOY_CACHE" "/var/cache/codeconvoy"
  "CONVOY_METRICS_HOST" "0.0.0.0"
  "CONVOY_METRICS_PORT" 9100
  "CONVOY_GRACE_SECONDS" $process.graceSeconds
-}}
{{- if eq (empty $values.redis.url) (empty $values.redis.existingSecret) -}}
  {{- fail "Set either redis.url or redis.existingSecret" -}}
{{- end -}}
{{- $_ := set $env "CONVOY_REDIS" ($values.redis.url | default (dict "secretKeyRef" (dict "name" $values.redis.existingSecret "key" "url"))) -}}
{{- with $process.kafkaSecret | default $values.kafka.existingSecret -}}
  {{- $_ := set $env "CONVOY_KAFKA_OPTIONS" (dict "secretKeyRef" (dict "name" . "key" "options")) -}}
{{- end -}}
{{- /* Only these two start jobs, so a new map restarts no agent. */ -}}
{{- if and $values.pools (has $process.name (list "orchestrator" "git")) -}}
  {{- $rules := list -}}
  {{- range $pool := $values.pools -}}
    {{- range $pool.repositories -}}
      {{- $rules = append $rules (printf "%s=%s" $pool.name .) -}}
    {{- end -}}
  {{- end -}}
  {{- $_ := set $env "CONVOY_POOLS" (join "," $rules) -}}
{{- end -}}
{{- if $process.gitSecret -}}
  {{- $_ := set $env "GIT_CONFIG_GLOBAL" "/etc/codeconvoy/config/gitconfig" -}}
{{- end -}}
{{- if eq $process.kind "board" -}}
  {{- $secret := required "Set board.existingSecret to a Secret with the key `token`" $process.existingSecret -}}
  {{- $_ := set $env "CONVOY_BOARD_TOKEN" (dict "secretKeyRef" (dict "name" $secret "key" "token")) -}}
{{- end -}}
{{- range $name, $value := $process.env -}}
  {{- if hasKey $env $name -}}
    {{- fail (printf "The chart sets %s for %s. Remove it from `env`, and use the value that values.yaml has for it" $name $process.name) -}}
  {{- end -}}
  {{- $_ := set $env $name $value -}}
{{- end -}}
{{- range $name, $value := $env }}
- name: {{ quote $name }}
  {{- if kindIs "map" $value }}
  valueFrom: {{ toJson $value }}
  {{- else }}
  {{- /* `quote` would write a million as 1e+06. */}}
  value: {{ ternary $value (toJson $value) (kindIs "string" $value) | toJson }}
  {{- end }}
{{- end }}
{{- end -}}

{{/* The chart's own volumes, as a JSON object by name: each with its `path` and its `source`. */}}
{{- define "codeconvoy.volumes" -}}
{{- $root := index . 0 -}}
{{- $process := index . 1 -}}
{{- $empty := dict "emptyDir" dict -}}
{{- $volumes := dict
  "config" (dict "path" "/etc/codeconvoy/config" "source" (dict "configMap" (dict "name" $root.Release.Name)))
  "cache" (dict "path" "/var/cache/codeconvoy" "source" ($process.cacheVolume | default $empty))
  "tmp" (dict "path" "/tmp" "source" $empty)
-}}
{{- $secrets := dict
  "kafka" ($process.kafkaSecret | default $root.Values.kafka.existingSecret)
  "redis" $root.Values.redis.existingSecret
  "git" $process.gitSecret
-}}
{{- range $name, $secret := $secrets -}}
  {{- if $secret -}}
    {{- $source := dict "secret" (dict "secretName" $secret "defaultMode" 0440) -}}
    {{- $_ := set $volumes $name (dict "path" (printf "/etc/codeconvoy/%s" $name) "source" $source) -}}
  {{- end -}}
{{- end -}}
{{- toJson $volumes -}}
{{- end -}}

{{/* The files of /etc/codeconvoy/config, as YAML. Takes only the root context. */}}
{{- define "codeconvoy.config" -}}
{{- toYaml (merge (dict "roles.toml" .Values.roles "gitconfig" (.Files.Get "files/gitconfig")) .Values.promptFiles) -}}
{{- end -}}
