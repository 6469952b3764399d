# Three nodes, each on a machine and a volume of its own. Clients in the Kubernetes cluster connect to quorumlog:9092 with TLS and a
# password. docs/operations/kubernetes.md has the steps. Kubernetes 1.28 or newer.
apiVersion: v1
kind: Service
metadata:
  name: quorumlog # the first address for clients; the nodes then name their own
  labels: {app: quorumlog}
spec:
  selector: {app: quorumlog}
  ports: [{name: kafka, port: 9092}]
---
apiVersion: v1
kind: Service
metadata:
  name: quorumlog-nodes # gives each node a name: quorumlog-1.quorumlog-nodes
  labels: {app: quorumlog}
spec:
  clusterIP: None
  publishNotReadyAddresses: true # the nodes must find each other before any of them is ready
  selector: {app: quorumlog}
  ports:
    - {name: kafka, port: 9092}
    - {name: peer, port: 9192}
    - {name: http, port: 9292}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: quorumlog
spec:
  minAvailable: 2 # two of three voters are a quorum
  selector: # a pod from `kubectl scale` cannot start, and must not block the drain of a machine
    matchLabels: {app: quorumlog}
    matchExpressions: [{key: apps.kubernetes.io/pod-index, operator: In, values: ["1", "2", "3"]}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: quorumlog
  labels: {app: quorumlog}
spec:
  serviceName: quorumlog-nodes
  replicas: 3
  ordinals: {start: 1} # the number of a pod is the id of its node
  podManagementPolicy: Parallel # no node is ready before there is a quorum. Updates are still made one by one.
  selector:
    matchLabels: {app: quorumlog}
  template:
    metadata:
      labels: {app: quorumlog}
    spec:
      enableServiceLinks: false
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 60 # more than shutdown_timeout_ms
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity: # never two nodes on one machine
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: quorumlog}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app: quorumlog}
      containers:
        - name: quorumlog
          image: quorumlog
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: QUORUMLOG_NODE_ID
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}
            - name: QUORUMLOG_RACK # since Kubernetes 1.35; empty before
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
            - name: QUORUMLOG_REPLACED_DISK # set while a volume is replaced on purpose
              valueFrom: {configMapKeyRef: {name: quorumlog-replaced-disk, key: known, optional: true}}
            - name: QUORUMLOG_CLUSTER_ID
              value: prod
            - name: QUORUMLOG_VOTERS
              value: 1@quorumlog-1.quorumlog-nodes:9192,2@quorumlog-2.quorumlog-nodes:9192,3@quorumlog-3.quorumlog-nodes:9192
            - name: QUORUMLOG_DATA_DIR
              value: /data/node
            - name: QUORUMLOG_PEER_LISTEN
              value: 0.0.0.0:9192
            - name: QUORUMLOG_PEER_ADVERTISED
              value: $(POD_NAME).quorumlog-nodes:9192
            - name: QUORUMLOG_HTTP_LISTEN
              value: 0.0.0.0:9292
            - name: QUORUMLOG_KAFKA_LISTEN
              value: SASL_SSL://0.0.0.0:9092
            - name: QUORUMLOG_KAFKA_ADVERTISED
              value: SASL_SSL://$(POD_NAME).quorumlog-nodes.$(POD_NAMESPACE).svc:9092
            - name: QUORUMLOG_CERTS_DIR
              value: /certs
            - name: QUORUMLOG_TLS_CERTIFICATE_FILE
              value: /certs/listener-quorumlog.pem
            - name: QUORUMLOG_TLS_KEY_FILE
              value: /certs/listener-quorumlog.key
            - name: QUORUMLOG_SUPER_USERS
              value: User:admin
            - name: QUORUMLOG_ADD_SCRAM # the first user of a new cluster
              value: SCRAM-SHA-512=[name=admin,passwordfile=/certs/admin-password]
            - name: QUORUMLOG_COMMAND_CONFIG # for commands in the container
              value: /certs/client.properties
          ports:
            - {name: kafka, containerPort: 9092}
            - {name: peer, containerPort: 9192}
            - {name: http, containerPort: 9292}
          startupProbe: # after a crash, the node first reads the ends of its logs
            httpGet: {path: /healthz, port: http}
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 360
          livenessProbe: # slow is not dead: a restart would only add work
            httpGet: {path: /healthz, port: http}
            periodSeconds: 10
            timeoutSeconds: 10
            failureThreshold: 6
          readinessProbe: # an update waits until the replicas of the restarted node are in sync
            httpGet: {path: /readyz, port: http}
            periodSeconds: 5
            timeoutSeconds: 5
          resources:
            requests: {cpu: "1", memory: 1Gi}
            limits: {memory: 4Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: certs, mountPath: /certs, readOnly: true}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - name: certs
          secret: {secretName: quorumlog-certs, defaultMode: 0440}
        - name: tmp
          emptyDir: {}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 100Gi}
