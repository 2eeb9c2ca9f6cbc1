{{- range $process := include "codeconvoy.processes" . | fromJson }}
{{- $both := list $ $process }}
{{- $isBoard := eq .kind "board" }}
{{- $port := ternary "http" "metrics" $isBoard }}
{{- $volumes := include "codeconvoy.volumes" $both | fromJson }}
{{- $selector := include "codeconvoy.selectorLabels" $both | fromYaml }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "codeconvoy.metadata" $both | nindent 2 }}
spec:
  {{- if not (hasKey . "autoscaling") }}
  replicas: {{ int .replicas }}
  {{- end }}
  selector:
    matchLabels:
      {{- toYaml $selector | nindent 6 }}
  strategy:
    rollingUpdate:
      maxSurge: 25%
      maxUnavailable: 0
  template:
    metadata:
      labels:
        {{- toYaml (merge (deepCopy $selector) (.podLabels | default dict)) | nindent 8 }}
      annotations:
        {{- /* Processes read the roles at startup only. */}}
        checksum/config: {{ include "codeconvoy.config" $ | sha256sum | quote }}
        {{- with .podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      terminationGracePeriodSeconds: {{ add .graceSeconds 60 }}
      automountServiceAccountToken: false
      {{- /* A Service named convoy-board would set CONVOY_BOARD_PORT, which looks like a setting. */}}
      enableServiceLinks: false
      {{- if eq (.securityContext.procMount | default "") "Unmasked" }}
      {{- /* Kubernetes allows that only in a user namespace. */}}
      hostUsers: false
      {{- end }}
      securityContext:
        {{- toYaml .podSecurityContext | nindent 8 }}
      {{- with $.Values.imagePullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- range $key := list "serviceAccountName" "priorityClassName" "runtimeClassName" "nodeSelector" "tolerations" "affinity" }}
      {{- with get $process $key }}
      {{- toYaml (dict $key .) | nindent 6 }}
      {{- end }}
      {{- end }}
      topologySpreadConstraints:
        {{- with .topologySpreadConstraints }}
        {{- toYaml . | nindent 8 }}
        {{- else }}
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              {{- toYaml $selector | nindent 14 }}
        {{- end }}
      containers:
        - name: convoy
          {{- $repository := required "Set image.repository to where you have pushed the image of deploy/Dockerfile" .image.repository }}
          image: {{ printf "%s:%s" $repository (.image.tag | default $.Chart.AppVersion) | quote }}
          imagePullPolicy: {{ .image.pullPolicy }}
          args:
            {{- include "codeconvoy.args" $both | nindent 12 }}
          env:
            {{- include "codeconvoy.env" $both | trim | nindent 12 }}
          {{- with .envFromSecrets }}
          envFrom:
            {{- range uniq . }}
            - secretRef:
                name: {{ quote . }}
            {{- end }}
          {{- end }}
          ports:
            - name: {{ $port }}
              containerPort: {{ ternary 8080 9100 $isBoard }}
          {{- /* The port opens after topics, keys and models are checked. */}}
          startupProbe:
            httpGet: { path: /livez, port: {{ $port }} }
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 150
          livenessProbe:
            httpGet: { path: /livez, port: {{ $port }} }
            periodSeconds: 20
            timeoutSeconds: 10
            failureThreshold: 3
          readinessProbe:
            httpGet: { path: {{ ternary "/livez" "/healthz" $isBoard }}, port: {{ $port }} }
            periodSeconds: 10
            timeoutSeconds: 5
          {{- /* The last lines of a process that fails name the cause and the remedy. */}}
          terminationMessagePolicy: FallbackToLogsOnError
          resources:
            {{- toYaml .resources | nindent 12 }}
          securityContext:
            {{- toYaml .securityContext | nindent 12 }}
          volumeMounts:
            {{- range $name, $volume := $volumes }}
            - name: {{ $name }}
              mountPath: {{ $volume.path }}
            {{- end }}
            {{- with .volumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        {{- range $name, $volume := $volumes }}
        - name: {{ $name }}
          {{- toYaml $volume.source | nindent 10 }}
        {{- end }}
        {{- with .volumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
{{- end }}
