{{- /* Checks that values.schema.json cannot express with a useful message. */ -}}
{{- $replicas := int .Values.replicas -}}
{{- if eq $replicas 2 -}}
  {{- fail "replicas: two nodes tolerate no failure; use 1, or 3 and more" -}}
{{- end -}}
{{- $factor := dig "cluster" "replication_factor" 3 .Values.config | int -}}
{{- $running := include "gomsg.currentReplicas" . | int -}}
{{- if and (gt $replicas 0) (lt $replicas $running) (lt $replicas $factor) -}}
  {{- fail (printf "replicas: cannot scale down below cluster.replication_factor (%d)" $factor) -}}
{{- end -}}
{{- if (.Values.autoscaling).enabled -}}
  {{- $most := int .Values.autoscaling.maxReplicas -}}
  {{- if lt $replicas (max 3 $factor) -}}
    {{- fail (printf "autoscaling needs replicas of at least 3 and at least cluster.replication_factor (%d)" $factor) -}}
  {{- end -}}
  {{- if lt $most $replicas -}}
    {{- fail "autoscaling.maxReplicas must be at least replicas" -}}
  {{- end -}}
  {{- /* The autoscaler would remove all pods above its maximum at once, whatever its policies say. */ -}}
  {{- if lt $most (sub $running 1) -}}
    {{- fail (printf "autoscaling.maxReplicas: the cluster has %d pods; remove one at a time" $running) -}}
  {{- end -}}
  {{- if not (or .Values.autoscaling.cpuPercent .Values.autoscaling.metrics) -}}
    {{- fail "autoscaling needs cpuPercent or metrics" -}}
  {{- end -}}
  {{- if and .Values.autoscaling.cpuPercent (not ((.Values.resources).requests).cpu) -}}
    {{- fail "autoscaling.cpuPercent needs resources.requests.cpu" -}}
  {{- end -}}
{{- else if and (gt $replicas 0) (lt $replicas $running) -}}
  {{- $installed := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "gomsg.name" .) -}}
  {{- if dig "metadata" "annotations" "gomsg/autoscaled" "" $installed -}}
    {{- fail (printf "to turn autoscaling off, set replicas to the current number of pods (%d)" $running) -}}
  {{- end -}}
{{- end -}}
{{- if not (or .Values.tls.plaintext .Values.tls.existingSecret) -}}
  {{- fail "tls.plaintext: false needs tls.existingSecret" -}}
{{- end -}}
{{- with .Values.external -}}
  {{- if and .enabled (eq .type "LoadBalancer") (not (contains "{ordinal}" .host)) -}}
    {{- fail "external.host must contain {ordinal}, because each pod has its own load balancer" -}}
  {{- end -}}
{{- end -}}
{{- with .Values.shutdown -}}
  {{- if lt (int .gracePeriodSeconds) (add .quorumWaitSeconds .delaySeconds 60) -}}
    {{- fail "shutdown.gracePeriodSeconds must be at least quorumWaitSeconds + delaySeconds + 60" -}}
  {{- end -}}
{{- end -}}
{{- range .Values.auth.users -}}
  {{- if and $.Values.serviceMonitor.enabled (eq .name "metrics") -}}
    {{- fail "auth.users: the name metrics is reserved for the ServiceMonitor" -}}
  {{- end -}}
{{- end -}}
