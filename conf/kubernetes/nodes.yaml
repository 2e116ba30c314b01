# SPDX-License-Identifier: Apache-2.0
# A Lethe cluster of three nodes. README.md explains it, and how to create the Secrets.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: lethe
spec:
  serviceName: lethe-nodes
  replicas: 3
  # No node is ready alone, so the first one must not be waited for.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app.kubernetes.io/name: lethe, app.kubernetes.io/component: node}
  template:
    metadata:
      labels: {app.kubernetes.io/name: lethe, app.kubernetes.io/component: node}
    spec:
      # 5 s of preStop, 2 s for replies, 10 s of node.stop_timeout, and 15 s until lethed gives up by itself.
      terminationGracePeriodSeconds: 40
      # The Service would set LETHE_PORT and other variables, which lethed reads as options.
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        # Gives this group the volume and the files of the Secrets.
        fsGroup: 10001
        # Otherwise every start changes the modes of all data files.
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app.kubernetes.io/name: lethe, app.kubernetes.io/component: node}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app.kubernetes.io/name: lethe, app.kubernetes.io/component: node}
      containers:
        - name: lethed
          image: lethe:latest
          imagePullPolicy: IfNotPresent
          command: [lethed]
          # The name of a node is the host name of its pod.
          env:
            # The root of a volume has lost+found, and other users can read it.
            - {name: LETHE_NODE_DATA_DIR, value: /var/lib/lethe/data}
            # Kubernetes 1.35 copies this label from the machine. Without it, the node has no zone.
            - name: LETHE_NODE_ZONE
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
            - name: LETHE_CLUSTER_MEMBERS
              value: lethe-0.lethe-nodes:11110,lethe-1.lethe-nodes:11110,lethe-2.lethe-nodes:11110
            - {name: LETHE_CLUSTER_TLS_AUTHORITY, value: /etc/lethe/tls/ca.crt}
            - {name: LETHE_CLUSTER_TLS_CERTIFICATE, value: /etc/lethe/tls/tls.crt}
            - {name: LETHE_CLUSTER_TLS_KEY, value: /etc/lethe/tls/tls.key}
            - {name: LETHE_HTTP_LISTEN, value: "[::]:5001"}
            - {name: LETHE_HTTP_TLS_CERTIFICATE, value: /etc/lethe/tls/tls.crt}
            - {name: LETHE_HTTP_TLS_KEY, value: /etc/lethe/tls/tls.key}
            - {name: LETHE_AUTH_TOKENS_FILE, value: /etc/lethe/tokens/tokens}
            # For lethectl in a pod.
            - name: LETHE_SERVER
              value: https://lethe-0.lethe-nodes:5001,https://lethe-1.lethe-nodes:5001,https://lethe-2.lethe-nodes:5001
            - {name: LETHE_CACERT, value: /etc/lethe/tls/ca.crt}
          ports:
            - {name: https, containerPort: 5001}
            - {name: peers, containerPort: 11110}
          # A node answers when it has opened its store.
          startupProbe:
            httpGet: {scheme: HTTPS, port: https, path: /livez}
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 900
          # Never /readyz: a restart does not help a node that is behind.
          livenessProbe:
            httpGet: {scheme: HTTPS, port: https, path: /livez}
            periodSeconds: 10
            timeoutSeconds: 10
            failureThreshold: 6
          # The replicas of this node are up to date, and it is not degraded. The timeout is long, because a Service
          # serves nothing if all its pods are too slow for the probe.
          readinessProbe:
            httpGet: {scheme: HTTPS, port: https, path: "/readyz?exclude=leaders"}
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 2
          # Serves until the Service has stopped sending new connections.
          lifecycle:
            preStop:
              exec: {command: [sleep, "5"]}
          # The caches take a quarter of the limit. A limit for the processor would delay heartbeats.
          resources:
            requests: {cpu: "1", memory: 2Gi}
            limits: {memory: 2Gi}
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          # No subPath: such files are never updated.
          volumeMounts:
            - {name: data, mountPath: /var/lib/lethe}
            - {name: tls, mountPath: /etc/lethe/tls, readOnly: true}
            - {name: tokens, mountPath: /etc/lethe/tokens, readOnly: true}
      volumes:
        - name: tls
          secret: {secretName: lethe-tls, defaultMode: 0440}
        - name: tokens
          secret: {secretName: lethe-tokens, defaultMode: 0440}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 20Gi}
---
# The names of the nodes.
apiVersion: v1
kind: Service
metadata:
  name: lethe-nodes
spec:
  clusterIP: None
  # Nodes become ready only after they have found each other.
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: lethe, app.kubernetes.io/component: node}
  ports:
    - {name: https, port: 5001, targetPort: https}
    - {name: peers, port: 11110, targetPort: peers}
---
# For clients: the nodes that are ready.
apiVersion: v1
kind: Service
metadata:
  name: lethe
spec:
  selector: {app.kubernetes.io/name: lethe, app.kubernetes.io/component: node}
  ports:
    - {name: https, port: 5001, targetPort: https}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: lethe
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: lethe, app.kubernetes.io/component: node}
---
# Only nodes reach the port for peers. It has no effect unless the network plugin enforces NetworkPolicies.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: lethe
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/name: lethe, app.kubernetes.io/component: node}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: {app.kubernetes.io/name: lethe, app.kubernetes.io/component: node}
      ports:
        - {port: 11110, protocol: TCP}
    # Clients need a token. To narrow this rule, add `from` with your applications, Prometheus and the CronJobs.
    - ports:
        - {port: 5001, protocol: TCP}
