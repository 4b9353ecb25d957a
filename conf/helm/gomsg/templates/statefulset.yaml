{{- $name := include "gomsg.name" . -}}
{{- $autoscaled := (.Values.autoscaling).enabled -}}
{{- $shrinks := and $autoscaled .Values.autoscaling.scaleDown -}}
{{- /* Nobody watches an automatic scale-down, so its data transfer gets at least a day. */ -}}
{{- $grace := int .Values.shutdown.gracePeriodSeconds -}}
{{- if $shrinks }}{{ $grace = max $grace 86400 }}{{ end -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "gomsg.name" $ }}
  {{- include "gomsg.metadata" $ | nindent 2 }}
  {{- if $autoscaled }}
  # For the checks of the next upgrade, which then needs no permission to read autoscalers.
  annotations: {gomsg/autoscaled: "true"}
  {{- end }}
spec:
  {{- if $autoscaled }}
  # Keeps the autoscaler's count. Removing the field from an existing release would reset it to 1.
  replicas: {{ max .Values.replicas (include "gomsg.currentReplicas" .) }}
  {{- else }}
  replicas: {{ .Values.replicas }}
  {{- end }}
  serviceName: {{ $name }}-headless
  # No pod is ready without a majority, so an ordered start would never get past the first.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      {{- include "gomsg.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- merge (include "gomsg.selector" . | fromYaml) .Values.podLabels | toYaml | nindent 8 }}
      annotations:
        checksum/config: {{ print (include "gomsg.config" .) (include "gomsg.definitions" .) (.Files.Glob "scripts/*").AsConfig | sha256sum | quote }}
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      serviceAccountName: {{ $name }}
      # Service links would add GOMSG_* variables.
      enableServiceLinks: false
      terminationGracePeriodSeconds: {{ $grace }}
      securityContext:
        {{- toYaml .Values.podSecurityContext | nindent 8 }}
      {{- with .Values.image.pullSecrets }}
      imagePullSecrets: {{ toJson . }}
      {{- end }}
      {{- range $key, $value := pick .Values "nodeSelector" "affinity" "tolerations" "priorityClassName" }}
      {{- if $value }}
      {{ $key }}: {{ toJson $value }}
      {{- end }}
      {{- end }}
      topologySpreadConstraints:
        {{- range $key, $rule := dict "topology.kubernetes.io/zone" .Values.spread.zones "kubernetes.io/hostname" .Values.spread.hosts }}
        - topologyKey: {{ $key }}
          maxSkew: 1
          whenUnsatisfiable: {{ $rule }}
          labelSelector:
            matchLabels:
              {{- include "gomsg.selector" $ | nindent 14 }}
        {{- end }}
      # The scheduler ignores both constraints above on nodes without a zone label.
      {{- if not .Values.affinity }}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    {{- include "gomsg.selector" . | nindent 20 }}
      {{- end }}
      {{- if (.Values.restore).url }}
      # Not part of start.sh, because a restore may take longer than the startup probe allows.
      initContainers:
        - name: restore
          image: "{{ .Values.image.repository }}:{{ .Values.image.tag }}"
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [/bin/bash, /etc/gomsg/chart/restore.sh]
          args: {{ concat (list .Values.restore.url "--name" .Values.restore.name) (.Values.restore.extraArgs | default list) | toJson }}
          env:
            - {name: GOMSG_DATA_DIR, value: /var/lib/gomsg/data}
            - name: GOMSG_CLUSTER_EXPECTED_NODES
              valueFrom: {configMapKeyRef: {name: {{ $name }}, key: expected-nodes}}
            - name: GOMSG_NODE_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: GOMSG_POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - {name: GOMSG_POD_RESTORE_STATE, value: {{ $name }}-restore}
            {{- include "gomsg.bucketEnv" . | nindent 12 }}
          resources: {{ toJson .Values.resources }}
          securityContext: {{ toJson .Values.securityContext }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/gomsg}
            - {name: chart, mountPath: /etc/gomsg/chart, readOnly: true}
            - {name: temporary, mountPath: /var/tmp}
      {{- end }}
      containers:
        - name: gomsg
          image: "{{ .Values.image.repository }}:{{ .Values.image.tag }}"
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [/bin/bash, /etc/gomsg/chart/start.sh]
          args: [--config=/etc/gomsg/chart/gomsg.yaml, --node.data_dir=$(GOMSG_DATA_DIR)]
          env:
            - {name: GOMSG_DATA_DIR, value: /var/lib/gomsg/data}
            - {name: GOMSG_CLUSTER_SECRET_FILE, value: /etc/gomsg/secrets/cluster-secret}
            - name: GOMSG_CLUSTER_EXPECTED_NODES
              valueFrom: {configMapKeyRef: {name: {{ $name }}, key: expected-nodes}}
            - name: GOMSG_NODE_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            {{- if .Values.spread.rackFromNode }}
            - name: GOMSG_POD_KUBERNETES_NODE
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
            {{- else }}
            - name: GOMSG_NODE_RACK
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
            {{- end }}
            - name: GOMSG_POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: GOMSG_POD_HOST_IP
              valueFrom: {fieldRef: {fieldPath: status.hostIP}}
            - {name: GOMSG_POD_QUORUM_WAIT_SECONDS, value: "{{ int .Values.shutdown.quorumWaitSeconds }}"}
            - {name: GOMSG_POD_STOP_DELAY_SECONDS, value: "{{ int .Values.shutdown.delaySeconds }}"}
            - {name: GOMSG_POD_KILL_SECONDS, value: "{{ .Values.shutdown.killSeconds | default 60 | int }}"}
            {{- if $shrinks }}
            - {name: GOMSG_POD_SCALE_DOWN_SECONDS, value: "{{ $grace }}"}
            {{- end }}
            {{- range $variable, $value := include "gomsg.advertised" . | fromYaml }}
            - {name: {{ $variable }}, value: {{ quote $value }}}
            {{- end }}
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - {name: cluster, containerPort: 9000}
            {{- range $port, $_ := include "gomsg.ports" . | fromYaml }}
            - {name: {{ $port }}, containerPort: {{ .port }}}
            {{- end }}
          # /healthz also responds during recovery and without a majority.
          startupProbe:
            httpGet: {path: /healthz, port: http}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 150
            terminationGracePeriodSeconds: 10
          livenessProbe:
            httpGet: {path: /healthz, port: http}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
            # A hung server ignores SIGTERM, and the pod's grace period is sized for a scale-down.
            terminationGracePeriodSeconds: 10
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 3
          lifecycle:
            preStop:
              exec:
                command: [/bin/bash, /etc/gomsg/chart/pre-stop.sh]
          resources:
            {{- toYaml .Values.resources | nindent 12 }}
          securityContext:
            {{- toYaml .Values.securityContext | nindent 12 }}
          {{- $secrets := dict "secrets" (include "gomsg.secretName" .) "tls" .Values.tls.existingSecret "definitions" .Values.definitions.existingSecret }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/gomsg}
            - {name: chart, mountPath: /etc/gomsg/chart, readOnly: true}
            {{- range $volume, $secret := $secrets }}
            {{- if $secret }}
            - {name: {{ $volume }}, mountPath: /etc/gomsg/{{ $volume }}, readOnly: true}
            {{- end }}
            {{- end }}
      volumes:
        - name: chart
          configMap: {name: {{ $name }}}
        {{- if (.Values.restore).url }}
        - {name: temporary, emptyDir: {}}
        {{- end }}
        {{- range $volume, $secret := $secrets }}
        {{- if $secret }}
        - name: {{ $volume }}
          secret: {secretName: {{ quote $secret }}, defaultMode: 0440}
        {{- end }}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.persistence.size }}
