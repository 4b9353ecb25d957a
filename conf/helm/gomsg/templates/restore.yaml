{{- if (.Values.restore).url }}
{{- if not .Values.restore.name }}
{{- fail "restore.name must be one of the names that gomsgctl backup list shows, so that all pods restore the same backup" }}
{{- end }}
{{- $state := lookup "v1" "ConfigMap" .Release.Namespace (printf "%s-restore" (include "gomsg.name" .)) }}
{{- $restored := dig "metadata" "annotations" "gomsg/backup" .Values.restore.name $state }}
{{- if and $state.data (ne $restored .Values.restore.name) }}
{{- fail (printf "restore.name: the pods have started with %s and never restore again; install a new release without volumes" $restored) }}
{{- end }}
# The pods add their keys to it; see scripts/restore.sh.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "gomsg.name" . }}-restore
  {{- include "gomsg.metadata" . | nindent 2 }}
  annotations:
    gomsg/backup: {{ .Values.restore.name | quote }}
{{- end }}
