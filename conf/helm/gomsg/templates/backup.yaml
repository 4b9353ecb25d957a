{{- if (.Values.backup).url }}
{{- $name := include "gomsg.name" . }}
{{- $tls := .Values.tls.existingSecret }}
{{- $users := list }}
{{- range .Values.auth.users }}{{ $users = append $users .name }}{{ end }}
{{- if not (has .Values.backup.user $users) }}{{ fail "backup.user must be one of auth.users" }}{{ end }}
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ $name }}-backup
  {{- include "gomsg.metadata" . | nindent 2 }}
spec:
  schedule: {{ quote .Values.backup.schedule }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 3
      # A stuck job would block all later ones. The next job reuses what was uploaded.
      activeDeadlineSeconds: 82800
      template:
        metadata:
          # Not the selector's labels, or the Services would send clients here.
          labels:
            app.kubernetes.io/name: gomsg-backup
            app.kubernetes.io/instance: {{ .Release.Name | quote }}
        spec:
          restartPolicy: Never
          serviceAccountName: {{ $name }}
          enableServiceLinks: false
          securityContext: {{ toJson .Values.podSecurityContext }}
          imagePullSecrets: {{ toJson .Values.image.pullSecrets }}
          nodeSelector: {{ toJson .Values.nodeSelector }}
          tolerations: {{ toJson .Values.tolerations }}
          containers:
            - name: backup
              image: "{{ .Values.image.repository }}:{{ .Values.image.tag }}"
              imagePullPolicy: {{ .Values.image.pullPolicy }}
              command: [gomsgctl]
              args:
                - --server={{ include "gomsg.headlessDomain" . }}:{{ if $tls }}6380{{ else }}6379{{ end }}
                - --user={{ .Values.backup.user }}
                {{- if $tls }}
                - --tls
                - --cacert=/etc/gomsg/tls/ca.crt
                {{- end }}
                - backup
                - {{ quote .Values.backup.url }}
                - --keep={{ int .Values.backup.keep }}
              env:
                - name: GOMSG_PASSWORD
                  valueFrom: {secretKeyRef: {name: {{ include "gomsg.secretName" . | quote }}, key: {{ .Values.backup.user }}-password}}
                {{- include "gomsg.bucketEnv" . | nindent 16 }}
              resources: {{ toJson .Values.backup.resources }}
              securityContext: {{ toJson .Values.securityContext }}
              volumeMounts:
                - {name: temporary, mountPath: /var/tmp}
                {{- if $tls }}
                - {name: tls, mountPath: /etc/gomsg/tls, readOnly: true}
                {{- end }}
          volumes:
            - {name: temporary, emptyDir: {}}
            {{- if $tls }}
            - name: tls
              secret: {secretName: {{ quote $tls }}, items: [{key: ca.crt, path: ca.crt}]}
            {{- end }}
{{- end }}
