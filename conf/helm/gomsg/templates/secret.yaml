{{- if not .Values.auth.existingSecret }}
{{- $name := include "gomsg.name" . }}
{{- $namespace := .Release.Namespace }}
{{- $data := lookup "v1" "Secret" $namespace $name | dig "data" dict }}
{{- /* The Secret that the installed pods mount. */}}
{{- range lookup "apps/v1" "StatefulSet" $namespace $name | dig "spec" "template" "spec" "volumes" list }}
  {{- if eq .name "secrets" }}
    {{- if ne .secret.secretName $name }}
      {{- fail (printf "auth.existingSecret is empty, but the pods use the Secret %s; set it to that name" .secret.secretName) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- /* Only a new cluster gets a new cluster secret. */}}
{{- if not (get $data "cluster-secret") }}
  {{- /* With an API server, even an empty list has fields. Without one, every lookup is empty. */}}
  {{- if not (lookup "v1" "Secret" $namespace "") }}
    {{- fail "auth.existingSecret is required with helm template, Argo CD and --dry-run=client: they cannot read the installed Secret, so each render would replace the cluster secret and all passwords" }}
  {{- end }}
  {{- if or (lookup "apps/v1" "StatefulSet" $namespace $name) (lookup "v1" "PersistentVolumeClaim" $namespace (printf "data-%s-0" $name)) }}
    {{- fail (printf "the Secret %s is missing or has no cluster-secret, but this release has pods or volumes; restore the Secret, or set auth.existingSecret" $name) }}
  {{- end }}
{{- end }}
{{- /* Existing keys stay: a user that leaves auth.users still exists, and has that password. */}}
{{- $keys := list "cluster-secret" }}
{{- range (include "gomsg.definitions" . | fromYaml).users }}
  {{- $keys = append $keys (print .name "-password") }}
{{- end }}
{{- range $keys }}
  {{- $_ := set $data . (get $data . | default (randAlphaNum 32 | b64enc)) }}
{{- end }}
{{- if .Values.serviceMonitor.enabled }}
  {{- $_ := set $data "metrics-username" (b64enc "metrics") }}
{{- end }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  {{- include "gomsg.metadata" $ | nindent 2 }}
  annotations:
    # The volumes outlive the release, and their users have these passwords.
    helm.sh/resource-policy: keep
data:
  {{- range $key, $value := $data }}
  {{ $key }}: {{ quote $value }}
  {{- end }}
{{- end }}
