{{- with (include "codeconvoy.processes" . | fromJson).board }}
apiVersion: v1
kind: Service
metadata:
  {{- include "codeconvoy.metadata" (list $ .) | nindent 2 }}
spec:
  selector:
    {{- include "codeconvoy.selectorLabels" (list $ .) | nindent 4 }}
  ports:
    - name: http
      port: 8080
      targetPort: http
{{- if .ingress.host }}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  {{- include "codeconvoy.metadata" (list $ .) | nindent 2 }}
  {{- with .ingress.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- with .ingress.className }}
  ingressClassName: {{ quote . }}
  {{- end }}
  {{- if .ingress.tlsSecret }}
  tls:
    - hosts: [{{ quote .ingress.host }}]
      secretName: {{ quote .ingress.tlsSecret }}
  {{- end }}
  rules:
    - host: {{ quote .ingress.host }}
      http:
        paths:
          - path: /
            pathType: Prefix
            backend:
              service:
                name: {{ .fullname }}
                port:
                  name: http
{{- end }}
{{- end }}
