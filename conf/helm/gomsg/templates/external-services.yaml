{{- if .Values.external.enabled }}
{{- $external := .Values.external }}
{{- $ports := include "gomsg.ports" . | fromYaml }}
{{- $suffix := ternary "" "-tls" (empty .Values.tls.existingSecret) }}
{{- $exposed := dict "redis" (print "redis" $suffix) "kafka" "outside-kafka" "amqp" (print "amqp" $suffix) }}
apiVersion: v1
kind: Service
metadata:
  name: {{ include "gomsg.name" $ }}-external
  {{- include "gomsg.metadata" $ | nindent 2 }}
  annotations: {{ toJson $external.annotations }}
spec:
  type: {{ $external.type }}
  {{- if eq $external.type "LoadBalancer" }}
  loadBalancerSourceRanges: {{ toJson $external.loadBalancerSourceRanges }}
  {{- end }}
  selector:
    {{- include "gomsg.selector" . | nindent 4 }}
  ports:
    {{- range $protocol, $name := $exposed }}
    - name: {{ $protocol }}
      port: {{ (get $ports $name).port }}
      targetPort: {{ (get $ports $name).target | default $name }}
      {{- if eq $external.type "NodePort" }}
      nodePort: {{ sub (get $external.nodePorts $protocol) 1 }}
      {{- end }}
    {{- end }}
{{- $pods := .Values.replicas }}
{{- if (.Values.autoscaling).enabled }}{{ $pods = .Values.autoscaling.maxReplicas }}{{ end }}
{{- range $ordinal := until (int $pods) }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "gomsg.name" $ }}-external-{{ $ordinal }}
  {{- include "gomsg.metadata" $ | nindent 2 }}
  annotations: {{ toJson $external.perPodAnnotations | replace "{ordinal}" (toString $ordinal) }}
spec:
  type: {{ $external.type }}
  {{- if eq $external.type "LoadBalancer" }}
  loadBalancerSourceRanges: {{ toJson $external.loadBalancerSourceRanges }}
  {{- end }}
  # The cluster decides which node a client is redirected to.
  publishNotReadyAddresses: true
  selector:
    statefulset.kubernetes.io/pod-name: {{ include "gomsg.name" $ }}-{{ $ordinal }}
  ports:
    {{- range $protocol, $name := $exposed }}
    - name: {{ $protocol }}
      port: {{ (get $ports $name).port }}
      targetPort: {{ $name }}
      {{- if eq $external.type "NodePort" }}
      nodePort: {{ add (get $external.nodePorts $protocol) $ordinal }}
      {{- end }}
    {{- end }}
{{- end }}
{{- end }}
