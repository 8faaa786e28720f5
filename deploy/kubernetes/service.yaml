# A Deployment of a service that connects to an existing NATS cluster; examples/orders stands in for your service. The
# Secret "orders" holds the NATS URL and, if a private CA has signed the servers' certificate, ca.crt.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: orders
  labels: { app: orders }
spec:
  replicas: 3
  strategy:
    rollingUpdate: { maxUnavailable: 0, maxSurge: 1 }
  selector:
    matchLabels: { app: orders }
  template:
    metadata:
      labels: { app: orders }
    spec:
      # The graceful shutdown takes at most 5 s for preStop, 21 s for HTTP requests and 25 s for message handlers.
      terminationGracePeriodSeconds: 60
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        seccompProfile: { type: RuntimeDefault }
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: { app: orders }
      containers:
        - name: orders
          image: registry.example.com/orders:latest
          command: [orders]
          env:
            - { name: NATS_URL, valueFrom: { secretKeyRef: { name: orders, key: url } } }
            - { name: HTTP_ADDR, value: ":8080" }
            - { name: GOMEMLIMIT, value: 200MiB } # The garbage collector does not know the limit below.
            - { name: SSL_CERT_DIR, value: "/etc/nats:/etc/ssl/certs" } # Go trusts the CAs in these directories.
          ports:
            - { name: http, containerPort: 8080 }
          # Kubernetes stops a pod and removes it from the Service concurrently, so new connections still arrive for a
          # moment. The sleep action delays SIGTERM until they have stopped. It needs Kubernetes 1.30, but no shell.
          lifecycle:
            preStop: { sleep: { seconds: 5 } }
          startupProbe: { httpGet: { path: /health/ready, port: http }, periodSeconds: 1, failureThreshold: 60 }
          readinessProbe: { httpGet: { path: /health/ready, port: http }, periodSeconds: 2 }
          livenessProbe: { httpGet: { path: /health/live, port: http }, periodSeconds: 10 }
          resources:
            requests: { cpu: 100m, memory: 64Mi }
            limits: { memory: 256Mi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: nats, mountPath: /etc/nats, readOnly: true }
      volumes:
        - name: nats
          secret:
            secretName: orders
            items: [{ key: ca.crt, path: ca.crt }]
            optional: true
---
apiVersion: v1
kind: Service
metadata:
  name: orders
spec:
  selector: { app: orders }
  ports:
    - { name: http, port: 80, targetPort: http }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: orders
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app: orders }
