{{- $name := .Release.Name }}
{{- $domain := printf "%s-nodes.%s.svc" $name .Release.Namespace }}
{{- $founds := ternary .Values.found .Release.IsInstall (kindIs "bool" .Values.found) }}
# The names of the pods. Members find each other here before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-nodes
  labels: {{- include "onggi.labels" . | nindent 4 }}
    app.kubernetes.io/component: nodes
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "onggi.labels" . | nindent 4 }}
  ports:
    - { name: web, port: 9001 }
    - { name: peer, port: 9002 }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  labels: {{- include "onggi.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "onggi.labels" . | nindent 6 }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "onggi.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ $name }}-nodes
  # No pod is ready before a majority is up.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "onggi.labels" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "onggi.labels" . | nindent 8 }}
    spec:
      # Kubernetes' variables for a Service `onggi` would be taken for settings, and refused.
      enableServiceLinks: false
      automountServiceAccountToken: false
      imagePullSecrets: {{- toYaml .Values.imagePullSecrets | nindent 8 }}
      nodeSelector: {{- toYaml .Values.nodeSelector | nindent 8 }}
      tolerations: {{- toYaml .Values.tolerations | nindent 8 }}
      affinity:
        podAntiAffinity:
          {{- $apart := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" (include "onggi.labels" . | fromYaml)) }}
          {{- if .Values.onePerMachine }}
          requiredDuringSchedulingIgnoredDuringExecution: {{- list $apart | toYaml | nindent 12 }}
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution: {{- list (dict "weight" 100 "podAffinityTerm" $apart) | toYaml | nindent 12 }}
          {{- end }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- include "onggi.labels" . | nindent 14 }}
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        # Otherwise the group could read the node's secrets after a restart, and the node refuses that.
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      # Longer than gateway.stop_grace and gateway.shutdown_timeout together, and than flushing takes.
      terminationGracePeriodSeconds: 120
      containers:
        - name: onggi
          image: {{ required "set `image` to the image that `make packages` made, in a registry that the cluster reads" .Values.image | quote }}
          command: [onggi-member{{ if $founds }}, {{ $name }}-0{{ end }}]
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          envFrom:
            - secretRef: { name: {{ .Values.rootSecret | quote }} }
          env:
            - name: POD_NAME
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            # Empty before Kubernetes 1.35, which copies the zone of the machine into this label.
            - name: ONGGI_CLUSTER_ZONE
              valueFrom: { fieldRef: { fieldPath: "metadata.labels['topology.kubernetes.io/zone']" } }
            {{- $settings := dict
                "ONGGI_DATA_DIR" "/disks/1/onggi"
                "ONGGI_CLUSTER_PEER_LISTEN" "0.0.0.0:9002"
                "ONGGI_CLUSTER_PEER_ADVERTISE" (printf "$(POD_NAME).%s:9002" $domain)
                "ONGGI_CLUSTER_JOIN" (printf "%s-0.%s:9002,%s-1.%s:9002,%s-2.%s:9002" $name $domain $name $domain $name $domain)
                "ONGGI_TLS_CERTIFICATE" "/tls/tls.crt"
                "ONGGI_TLS_PRIVATE_KEY" "/tls/tls.key"
                "ONGGI_CA" "/tls/ca.crt" }}
            {{- /* However late the third pod is, the first two must not become a mirror. */}}
            {{- if gt (int .Values.replicas) 2 }}{{ $_ := set $settings "ONGGI_CLUSTER_MIRROR_AFTER" "3650d" }}{{ end }}
            {{- $more := list }}
            {{- range $disk := untilStep 2 (int .Values.disks | add1 | int) 1 }}
            {{- $more = append $more (printf "/disks/%d/onggi" $disk) }}
            {{- end }}
            {{- if $more }}{{ $_ := set $settings "ONGGI_STORAGE_MORE_DATA_DIRS" (join "," $more) }}{{ end }}
            {{- range $variable, $value := merge (deepCopy .Values.settings) $settings }}
            - { name: {{ $variable }}, value: {{ $value | toString | quote }} }
            {{- end }}
          ports:
            - { name: s3, containerPort: 9000 }
            - { name: web, containerPort: 9001 }
            - { name: peer, containerPort: 9002 }
          # The first start waits for the pod that begins the cluster.
          startupProbe:
            httpGet: { path: /healthz, port: web, scheme: HTTPS }
            periodSeconds: 5
            failureThreshold: 120
          livenessProbe:
            httpGet: { path: /healthz, port: web, scheme: HTTPS }
            timeoutSeconds: 10
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /readyz, port: web, scheme: HTTPS }
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 2
          resources: {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts:
            - { name: tls, mountPath: /tls, readOnly: true }
            {{- range $disk := untilStep 1 (int .Values.disks | add1 | int) 1 }}
            - { name: disk-{{ $disk }}, mountPath: /disks/{{ $disk }} }
            {{- end }}
      volumes:
        - name: tls
          secret: { secretName: {{ .Values.tlsSecret | default (printf "%s-tls" $name) | quote }}, defaultMode: 0440 }
  volumeClaimTemplates:
    {{- range $disk := untilStep 1 (int .Values.disks | add1 | int) 1 }}
    - metadata:
        name: disk-{{ $disk }}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $.Values.storageClass }}
        storageClassName: {{ . | quote }}
        {{- end }}
        resources: { requests: { storage: {{ $.Values.diskSize | quote }} } }
    {{- end }}
