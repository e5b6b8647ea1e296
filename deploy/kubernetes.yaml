# Three nodes, for Kubernetes 1.28 or newer. Pod super-node-N is node N, and its host is super-node-N.super-node.
# Requires the image built from Containerfile, and a Secret with the files from `super-node init`.
# See docs/operating/containers.md.
apiVersion: v1
kind: Service
metadata:
  name: super-node
spec:
  clusterIP: None
  # No node is ready before there is a leader, and there is none before they have found each other.
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: super-node}
  ports:
    - {name: raft, port: 7101}
    - {name: client, port: 7201}
    - {name: https, port: 7301}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: super-node
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: super-node}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: super-node
spec:
  serviceName: super-node
  # Another number alone changes no members: that takes RAFT ADD or RAFT REMOVE.
  replicas: 3
  ordinals: {start: 1}
  podManagementPolicy: Parallel
  minReadySeconds: 5
  selector:
    matchLabels: {app.kubernetes.io/name: super-node}
  template:
    metadata:
      labels: {app.kubernetes.io/name: super-node}
    spec:
      terminationGracePeriodSeconds: 30  # a leader hands over first
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        sysctls: [{name: net.ipv4.ping_group_range, value: 1000 1000}]  # for icmp:// checks
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {app.kubernetes.io/name: super-node}
      containers:
        - name: node
          image: localhost/super-node  # where you have pushed it
          imagePullPolicy: IfNotPresent
          args: [--id, $(NODE_ID)]
          env:
            - name: NODE_ID
              valueFrom:
                fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}
            - {name: SUPER_NODE_STORAGE__DATA_DIR, value: /data}
            # A Secret has no folder certs/.
            - {name: SUPER_NODE_SECURITY__TLS__CERT, value: "node-{id}.pem"}
            - {name: SUPER_NODE_SECURITY__TLS__KEY, value: "node-{id}.key"}
            - {name: SUPER_NODE_SECURITY__TLS__CA, value: ca.pem}
          ports:
            - {name: raft, containerPort: 7101}
            - {name: client, containerPort: 7201}
            - {name: https, containerPort: 7301}
          # A node listens once it has read its data.
          startupProbe:
            httpGet: {path: /health/live, port: https, scheme: HTTPS}
            periodSeconds: 2
            failureThreshold: 300
          # Never /health/ready here: without a majority, restarts of the others would only make it worse.
          livenessProbe:
            httpGet: {path: /health/live, port: https, scheme: HTTPS}
            timeoutSeconds: 5
          readinessProbe:
            httpGet: {path: /health/ready, port: https, scheme: HTTPS}
            periodSeconds: 2
            timeoutSeconds: 2
          # No limit: a throttled node misses heartbeats, and a snapshot may need the data's memory once more.
          resources:
            requests: {cpu: 250m, memory: 512Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: files, mountPath: /etc/super-node, readOnly: true}
            - {name: data, mountPath: /data}
      volumes:
        - name: files
          secret: {secretName: super-node, defaultMode: 288}  # 0440: for fsGroup
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 10Gi}
