{{- $name := include "pontoon.name" . -}}
{{- $repository := required "set image.repository: docs/deploy.md says how to build the image" .Values.image.repository -}}
{{- $tag := default .Chart.AppVersion .Values.image.tag -}}
{{- /* A number in a values file is a float, which would be printed as 2.026123e+07. */ -}}
{{- if kindIs "float64" $tag }}{{ $tag = int64 $tag }}{{ end -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "pontoon.labels" . | nindent 4 }}
spec:
  serviceName: {{ $name }}-peers
  replicas: {{ .Values.replicas }}
  # No node is ready alone. An update still replaces one pod at a time.
  podManagementPolicy: Parallel
  updateStrategy: {type: RollingUpdate}
  selector:
    matchLabels: {{- include "pontoon.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "pontoon.selector" . | nindent 8 }}
      annotations:
        checksum/config: {{ sha256sum .Values.config | quote }}
        prometheus.io/scrape: "true"
        prometheus.io/port: "20180"
        {{- with .Values.podAnnotations }}{{ toYaml . | nindent 8 }}{{ end }}
    spec:
      automountServiceAccountToken: false
      imagePullSecrets: {{ toJson .Values.image.pullSecrets }}
      nodeSelector: {{ toJson .Values.nodeSelector }}
      tolerations: {{ toJson .Values.tolerations }}
      affinity: {{ toJson .Values.affinity }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ quote . }}
      {{- end }}
      # After the wait, the node hands over its leaders and syncs.
      terminationGracePeriodSeconds: {{ add .Values.stopWaitSeconds 60 }}
      securityContext:
        runAsNonRoot: true
        runAsUser: 999
        runAsGroup: 999
        fsGroup: 999
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        {{- range $key, $strictness := dict "kubernetes.io/hostname" .Values.spread.hosts "topology.kubernetes.io/zone" .Values.spread.zones }}
        - topologyKey: {{ $key }}
          maxSkew: 1
          whenUnsatisfiable: {{ $strictness }}
          labelSelector:
            matchLabels: {{- include "pontoon.selector" $ | nindent 14 }}
        {{- end }}
      containers:
        - name: pontoon
          image: {{ printf "%s:%v" $repository $tag | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command:
            - sh
            - -c
            - |
              # A pod with an IPv6 address listens for both families. Other pods may have no IPv6 at all.
              case $POD_IPS in *:*)
                case $PONTOON_LISTEN in 0.0.0.0:*) PONTOON_LISTEN="[::]:${PONTOON_LISTEN#*:}" ;; esac
                case $PONTOON_STATUS_LISTEN in 0.0.0.0:*) PONTOON_STATUS_LISTEN="[::]:${PONTOON_STATUS_LISTEN#*:}" ;; esac
              esac
              exec pontoon start "$@"
            - pontoon
          args: {{ toJson .Values.extraArgs }}
          envFrom:
            - configMapRef: {name: {{ $name }}-nodes}
          env:
            - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: POD_IPS, valueFrom: {fieldRef: {fieldPath: status.podIPs}}}
            - {name: MACHINE, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
            # Empty unless Kubernetes copies this label from the machine to the pod.
            - {name: ZONE, valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}}
            - {name: PONTOON_CONFIG, value: /etc/pontoon/config/pontoon.toml}
            - {name: PONTOON_DATA_DIR, value: /var/lib/pontoon/data}
            - {name: PONTOON_LISTEN, value: "0.0.0.0:2379"}
            - {name: PONTOON_STATUS_LISTEN, value: "0.0.0.0:20180"}
            - {name: PONTOON_ADVERTISE, value: "$(POD).{{ include "pontoon.domain" . }}:2379"}
            - {name: PONTOON_API_VERSION, value: {{ quote .Values.apiVersion }}}
            - {name: PONTOON_LABELS, value: "zone=$(ZONE),host=$(MACHINE)"}
            - {name: PONTOON_REPLICATION_LOCATION_LABELS, value: "zone,host"}
            # For the tools in this container, which take the certificates below too.
            - {name: PONTOON_ADDR, value: $(PONTOON_ADVERTISE)}
            {{- if .Values.tls.secretName }}
            - {name: PONTOON_CA, value: /etc/pontoon/tls/ca.crt}
            - {name: PONTOON_CERT, value: /etc/pontoon/tls/tls.crt}
            - {name: PONTOON_KEY, value: /etc/pontoon/tls/tls.key}
            {{- end }}
            {{- with .Values.extraEnv }}{{ toYaml . | nindent 12 }}{{ end }}
          ports:
            - {name: main, containerPort: 2379}
            - {name: status, containerPort: 20180}
          livenessProbe:
            httpGet: {path: /live, port: status}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /ready, port: status}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 5
          {{- if ge (int .Values.replicas) 3 }}
          lifecycle:
            preStop:
              exec:
                command:
                  - sh
                  - -c
                  - |
                    # A ready pod may still be catching up, so the cluster is asked.
                    store=$(curl -fs -m 5 --noproxy '*' http://localhost:20180/status | sed -n 's/.*"store_id":\([0-9]*\).*/\1/p')
                    [ -n "$store" ] || exit 0
                    end=$(($(date +%s) + {{ int .Values.stopWaitSeconds }}))
                    until pontoon ctl --timeout 10 may-stop "$store" || [ "$(date +%s)" -ge "$end" ]; do
                      # DNS works, and the pod has no name: the release is being removed.
                      if getent hosts kubernetes.default.svc.{{ .Values.clusterDomain }} && ! getent hosts "${PONTOON_ADVERTISE%:*}"; then
                        exit 0
                      fi
                      sleep 2
                    done
                    # If all pods are told to stop, each gets its answer before the first one is gone.
                    sleep 3
          {{- end }}
          resources: {{ toJson .Values.resources }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/pontoon}
            # For imports and restores of etcd, which sort there.
            - {name: tmp, mountPath: /tmp}
            - {name: config, mountPath: /etc/pontoon/config, readOnly: true}
            {{- if .Values.tls.secretName }}
            - {name: tls, mountPath: /etc/pontoon/tls, readOnly: true}
            {{- end }}
      volumes:
        - {name: tmp, emptyDir: {}}
        - name: config
          configMap: {name: {{ $name }}-config}
        {{- with .Values.tls.secretName }}
        - name: tls
          secret: {secretName: {{ quote . }}, defaultMode: 288} # 0440
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ quote .Values.storage.size }}}
