{{- define "gomsg.name" -}}
{{- $name := ternary .Release.Name (printf "%s-gomsg" .Release.Name) (contains "gomsg" .Release.Name) -}}
{{- .Values.fullnameOverride | default $name | trunc 45 | trimSuffix "-" -}}
{{- end }}

{{- define "gomsg.headlessDomain" -}}
{{ include "gomsg.name" . }}-headless.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "gomsg.secretName" -}}
{{ .Values.auth.existingSecret | default (include "gomsg.name" .) }}
{{- end }}

{{/* The size of the installed StatefulSet, or 0 if there is none or Helm cannot read it. */}}
{{- define "gomsg.currentReplicas" -}}
{{ lookup "apps/v1" "StatefulSet" .Release.Namespace (include "gomsg.name" .) | dig "spec" "replicas" 0 }}
{{- end }}

{{- define "gomsg.selector" -}}
app.kubernetes.io/name: gomsg
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* The namespace and the labels of an object. More labels may follow. */}}
{{- define "gomsg.metadata" -}}
namespace: {{ .Release.Namespace | quote }}
labels:
  {{- include "gomsg.selector" . | nindent 2 }}
  app.kubernetes.io/managed-by: {{ .Release.Service }}
  helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" }}
{{- end }}

{{/* Every client port: its number, the option that opens it, and its target in the client Service. */}}
{{- define "gomsg.ports" -}}
{{- $primary := eq .Values.redis.mode "primary" -}}
http: {port: 15672, section: http, option: listen, target: http}
{{- if .Values.tls.plaintext }}
redis: {port: 6379, section: resp, option: listen, target: {{ ternary "forward" "redis" $primary }}}
kafka: {port: 9092, section: kafka, option: listen, target: kafka}
amqp: {port: 5672, section: amqp, option: listen, target: amqp}
{{- if $primary }}
forward: {port: 6378, section: resp, option: forward_listen}
sentinel: {port: 26379, section: resp, option: sentinel_listen, target: sentinel}
{{- end }}
{{- end }}
{{- if .Values.tls.existingSecret }}
https: {port: 15671, section: http, option: tls_listen, target: https}
redis-tls: {port: 6380, section: resp, option: tls_listen, target: {{ ternary "forward" "redis" $primary }}-tls}
kafka-tls: {port: 9093, section: kafka, option: tls_listen, target: kafka-tls}
amqp-tls: {port: 5671, section: amqp, option: tls_listen, target: amqp-tls}
{{- if $primary }}
forward-tls: {port: 6381, section: resp, option: forward_tls_listen}
sentinel-tls: {port: 26380, section: resp, option: sentinel_tls_listen, target: sentinel-tls}
{{- end }}
{{- end }}
{{- if .Values.external.enabled }}
{{- /* Sorts after the other Kafka ports, because the first address is the default listener. */}}
outside-kafka: {port: 9094, section: kafka, option: {{ if .Values.tls.existingSecret }}tls_{{ end }}listen}
{{- end }}
{{- end }}

{{/* gomsg.yaml. It omits the number of pods, so that scaling restarts nothing. */}}
{{- define "gomsg.config" -}}
{{- $config := dict "http" dict "kafka" (dict "listen" list) "amqp" (dict "listen" list) -}}
{{- $_ := set $config "resp" (dict "listen" list "mode" .Values.redis.mode) -}}
{{- range include "gomsg.ports" . | fromYaml -}}
  {{- $section := get $config .section -}}
  {{- $_ = set $section .option (append (get $section .option | default list) (printf ":%v" .port)) -}}
{{- end -}}
{{- $seed := printf "%s:9000" (include "gomsg.headlessDomain" .) -}}
{{- $_ = set $config "cluster" (dict "listen" (list ":9000") "seeds" (list $seed)) -}}
{{- $_ = set $config "security" (dict "trust_loopback" false) -}}
{{- $definitions := list "/etc/gomsg/chart/definitions.yaml" -}}
{{- if .Values.definitions.existingSecret -}}
  {{- $definitions = append $definitions "/etc/gomsg/definitions" -}}
{{- end -}}
{{- $_ = set $config "node" (dict "definitions" $definitions) -}}
{{- if .Values.tls.existingSecret -}}
  {{- $_ = set $config.cluster "tls" .Values.tls.cluster -}}
  {{- $_ = set $config "tls" (dict "certificate" "/etc/gomsg/tls/tls.crt" "key" "/etc/gomsg/tls/tls.key" "ca" "/etc/gomsg/tls/ca.crt") -}}
{{- end -}}
{{- mergeOverwrite $config .Values.config | toYaml -}}
{{- end }}

{{- define "gomsg.definitions" -}}
{{- $users := deepCopy .Values.auth.users -}}
{{- $acls := .Values.definitions.acls -}}
{{- if .Values.serviceMonitor.enabled -}}
  {{- $users = append $users (dict "name" "metrics" "tags" (list "monitoring") "permissions" list "redis" "-@all") -}}
{{- end -}}
{{- range $users -}}
  {{- $_ := set . "password_file" (printf "/etc/gomsg/secrets/%s-password" .name) -}}
{{- end -}}
{{- dict "users" $users "topics" .Values.definitions.topics "acls" $acls | toYaml -}}
{{- end }}

{{/* The addresses that a pod advertises, by variable. start.sh expands {ordinal}. */}}
{{- define "gomsg.advertised" -}}
{{- $pod := printf "$(GOMSG_NODE_NAME).%s" (include "gomsg.headlessDomain" .) -}}
{{- $env := dict "GOMSG_CLUSTER_ADVERTISE" (print $pod ":9000") -}}
{{- range include "gomsg.ports" . | fromYaml -}}
  {{- if and .target (has .section (list "resp" "kafka")) -}}
    {{- $name := printf "GOMSG_%s_%s" .section (replace "listen" "advertise" .option) | upper -}}
    {{- $_ := set $env $name (printf "%s:%v" $pod .port) -}}
  {{- end -}}
{{- end -}}
{{- $external := .Values.external -}}
{{- if $external.enabled -}}
  {{- $tls := not (empty .Values.tls.existingSecret) -}}
  {{- $host := $external.host | default "$(GOMSG_POD_HOST_IP)" -}}
  {{- $kafka := "9094" -}}
  {{- $redis := ternary "6380" "6379" $tls -}}
  {{- if eq $external.type "NodePort" -}}
    {{- $kafka = printf "%v+{ordinal}" $external.nodePorts.kafka -}}
    {{- $redis = printf "%v+{ordinal}" $external.nodePorts.redis -}}
  {{- end -}}
  {{- $_ := set $env "GOMSG_KAFKA_LISTENERS" (printf "external=:9094=%s:%s" $host $kafka) -}}
  {{- if $external.advertiseRedis -}}
    {{- $_ = set $env (ternary "GOMSG_RESP_TLS_ADVERTISE" "GOMSG_RESP_ADVERTISE" $tls) (printf "%s:%s" $host $redis) -}}
  {{- end -}}
{{- end -}}
{{- toYaml $env -}}
{{- end }}

{{/* The variables with which gomsgctl reaches a bucket, as list items. */}}
{{- define "gomsg.bucketEnv" -}}
{{- range $option, $value := .Values.config.s3 }}
- {name: GOMSG_S3_{{ upper $option }}, value: {{ quote $value }}}
{{- end }}
{{- with .Values.extraEnv }}
{{ toYaml . }}
{{- end }}
{{- end }}
