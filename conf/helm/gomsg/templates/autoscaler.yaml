{{- if (.Values.autoscaling).enabled }}
{{- $period := .Values.autoscaling.periodSeconds | default 1800 | int }}
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: {{ include "gomsg.name" $ }}
  {{- include "gomsg.metadata" $ | nindent 2 }}
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: StatefulSet, name: {{ include "gomsg.name" $ }}}
  minReplicas: {{ .Values.replicas }}
  maxReplicas: {{ .Values.autoscaling.maxReplicas }}
  metrics:
    {{- with .Values.autoscaling.cpuPercent }}
    - type: ContainerResource
      containerResource:
        name: cpu
        container: gomsg
        target: {type: Utilization, averageUtilization: {{ . }}}
    {{- end }}
    {{- range .Values.autoscaling.metrics }}
    - {{ toJson . }}
    {{- end }}
  behavior:
    scaleUp:
      stabilizationWindowSeconds: 300
      policies: [{type: Pods, value: 1, periodSeconds: {{ $period }}}]
    scaleDown:
      selectPolicy: {{ if .Values.autoscaling.scaleDown }}Max{{ else }}Disabled{{ end }}
      stabilizationWindowSeconds: 3600
      policies: [{type: Pods, value: 1, periodSeconds: {{ $period }}}]
{{- end }}
