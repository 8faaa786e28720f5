# Further copies of the service in embedded.yaml. Without a CATGA_NAME, they are clients and need no volume.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: orders-clients
  labels: { app: orders }
spec:
  # There is no replicas field, because each apply would undo the autoscaler.
  selector:
    matchLabels: { app: orders, role: client }
  template:
    metadata:
      labels: { app: orders, role: client } # The Service "orders" selects the first label.
    spec:
      terminationGracePeriodSeconds: 60
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: orders
          image: registry.example.com/orders:latest
          command: [orders]
          env:
            - { name: CATGA_PEERS, value: "orders-0=orders-0.orders-peers:6222,orders-1=orders-1.orders-peers:6222,orders-2=orders-2.orders-peers:6222" }
            - { name: CATGA_ADDR, value: ":4222" }
            - { name: CATGA_TOKEN, valueFrom: { secretKeyRef: { name: shop, key: token } } }
            - { name: CATGA_OLD_TOKEN, valueFrom: { secretKeyRef: { name: shop, key: old-token, optional: true } } }
            - { name: CATGA_SECRET, valueFrom: { secretKeyRef: { name: shop, key: secret } } }
            - { name: HTTP_ADDR, value: ":8080" }
            - { name: GOMEMLIMIT, value: 800MiB } # The garbage collector does not know the limit below.
          ports:
            - { name: http, containerPort: 8080 }
          lifecycle:
            preStop: { sleep: { seconds: 5 } } # See service.yaml.
          startupProbe: { httpGet: { path: /health/ready, port: http }, periodSeconds: 1, failureThreshold: 600 }
          readinessProbe: { httpGet: { path: /health/ready, port: http }, periodSeconds: 2 }
          livenessProbe: { httpGet: { path: /health/live, port: http }, periodSeconds: 10 }
          resources:
            requests: { cpu: 500m, memory: 512Mi }
            limits: { memory: 1Gi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
