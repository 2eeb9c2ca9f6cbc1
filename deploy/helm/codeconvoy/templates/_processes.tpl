{{/*
All processes of the release, as a JSON object by name. Each has its merged pod options, and:
  name (in a pool ROLE.POOL), kind (component, worker, board or tickets), fullname, namespace, sandbox, gitSecret
*/}}
{{- define "codeconvoy.processes" -}}
{{- $all := dict -}}
{{- range $name, $own := .Values.components -}}
  {{- $_ := set $all $name (include "codeconvoy.process" (list $ "component" $name $own) | fromJson) -}}
{{- end -}}
{{- range $name, $own := .Values.workers -}}
  {{- if dig "enabled" true ($own | default dict) -}}
    {{- $_ := set $all $name (include "codeconvoy.process" (list $ "worker" $name $own) | fromJson) -}}
  {{- end -}}
{{- end -}}
{{- range $pool := .Values.pools -}}
  {{- range $role, $own := merge (deepCopy ($pool.workers | default dict)) (dict "runner" dict) -}}
    {{- if dig "enabled" true ($own | default dict) -}}
      {{- $name := printf "%s.%s" $role $pool.name -}}
      {{- $key := replace "." "-" $name -}}
      {{- if hasKey $all $key -}}
        {{- fail (printf "Two Deployments would be named %s. Rename the pool %s" $key $pool.name) -}}
      {{- end -}}
      {{- $_ := set $all $key (include "codeconvoy.process" (list $ "worker" $name $own) | fromJson) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- if .Values.board.enabled -}}
  {{- $_ := set $all "board" (include "codeconvoy.process" (list $ "board" "board" .Values.board) | fromJson) -}}
{{- end -}}
{{- /* `helm upgrade --reuse-values` leaves out the defaults of a newer chart. */ -}}
{{- if (.Values.tickets).repositories -}}
  {{- if hasKey $all "tickets" -}}
    {{- fail "workers.tickets has the name of the Deployment for tickets.repositories. Rename that role" -}}
  {{- end -}}
  {{- $_ := set $all "tickets" (include "codeconvoy.process" (list $ "tickets" "tickets" .Values.tickets) | fromJson) -}}
{{- end -}}
{{- toJson $all -}}
{{- end -}}

{{/* One process, as JSON. Takes the root context, its kind, its name and its own values. */}}
{{- define "codeconvoy.process" -}}
{{- $root := index . 0 -}}
{{- $kind := index . 1 -}}
{{- $name := index . 2 -}}
{{- $own := index . 3 | default dict -}}
{{- $values := $root.Values -}}
{{- $roleName := splitList "." $name | first -}}
{{- $pool := dict -}}
{{- range $values.pools -}}
  {{- if eq $name (printf "%s.%s" $roleName .name) -}}
    {{- $pool = omit . "name" "repositories" "workers" -}}
  {{- end -}}
{{- end -}}
{{- $role := include "codeconvoy.role" (list $root $roleName) | fromJson -}}
{{- $sandbox := dig "sandbox" (or (eq $roleName "runner") $role.isCodingAgent) $own -}}

{{- $process := dict "image" (deepCopy $values.image) "namespace" $root.Release.Namespace -}}
{{- range $layer := list $values.defaults (ternary $values.sandbox dict $sandbox) $pool $own -}}
  {{- $layer = deepCopy $layer -}}
  {{- range $key := list "envFromSecrets" "volumes" "volumeMounts" -}}
    {{- $_ := set $layer $key (concat (get $process $key | default list) (get $layer $key | default list)) -}}
  {{- end -}}
  {{- $process = mergeOverwrite $process $layer -}}
{{- end -}}

{{- if and $role.isCodingAgent (not $values.sandbox.image) (not $pool.image) (not $own.image) -}}
  {{- fail (printf "workers.%s is a coding agent, and `image` has none. Set sandbox.image.repository to an image of the stage `agents`" $name) -}}
{{- end -}}
{{- $gitSecret := "" -}}
{{- if ne $kind "component" -}}
  {{- $gitSecret = ternary $values.git.writeSecret "" (or (eq $name "git") (eq $kind "tickets")) | default $values.git.readSecret -}}
{{- end -}}
{{- $_ := set $process "name" $name -}}
{{- $_ := set $process "kind" $kind -}}
{{- $_ := set $process "fullname" (include "codeconvoy.fullname" (list $root (replace "." "-" $name))) -}}
{{- $_ := set $process "namespace" ($process.namespace | default $root.Release.Namespace) -}}
{{- $_ := set $process "sandbox" $sandbox -}}
{{- $_ := set $process "gitSecret" $gitSecret -}}
{{- $_ := set $process "concurrency" $role.concurrency -}}
{{- toJson $process -}}
{{- end -}}

{{/* What the chart needs to know of a role, as JSON. Takes the root context and the role's name. */}}
{{- define "codeconvoy.role" -}}
{{- $root := index . 0 -}}
{{- $name := index . 1 -}}
{{- $file := fromToml $root.Values.roles -}}
{{- with $file.Error -}}
  {{- fail (printf "roles is not TOML (%s). Give the text of the file: --set-file roles=roles.toml" .) -}}
{{- end -}}
{{- $shipped := $root.Files.Get "files/shipped-roles.yaml" | fromYaml -}}
{{- $provider := ternary "agent" "" (has $name $shipped.codingAgents) -}}
{{- toJson (dict
  "isCodingAgent" (eq (dig "roles" $name "provider" $provider $file) "agent")
  "concurrency" (dig "roles" $name "concurrency" (get $shipped.concurrency $name | default 4) $file)
) -}}
{{- end -}}

{{/* The namespaces of all processes, as a JSON list. */}}
{{- define "codeconvoy.namespaces" -}}
{{- $found := list -}}
{{- range include "codeconvoy.processes" . | fromJson -}}
  {{- $found = append $found .namespace -}}
{{- end -}}
{{- $found | uniq | sortAlpha | toJson -}}
{{- end -}}
