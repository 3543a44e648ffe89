# The coordinator (`home`) holds the cluster's data directory and runs the gateway to all Regions.
# While it is down, each Region keeps serving requests through its own Service.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: home
spec:
  replicas: 1 # must be exactly one
  serviceName: kms
  selector: { matchLabels: { app: home } }
  template:
    metadata:
      labels: { app: home }
    spec:
      terminationGracePeriodSeconds: 30
      automountServiceAccountToken: false
      enableServiceLinks: false
      # Without OnRootMismatch, each mount would make the key ring group-accessible and the node would reject it.
      securityContext: { runAsNonRoot: true, runAsUser: 65532, runAsGroup: 65532, fsGroup: 65532, fsGroupChangePolicy: OnRootMismatch, seccompProfile: { type: RuntimeDefault } }
      containers:
        - name: home
          image: meridian
          imagePullPolicy: IfNotPresent
          command:
            - /bin/meridian
            - up
            - --data=/data/home
            - --listen=0.0.0.0
            - --listen-peers=kms.meridian
            - --identity=/etc/meridian/identity.yaml
            - --timeout=1h
            - --regions=us-east-1,eu-west-1,ap-southeast-2
            - --host=us-east-1/1=node-us-east-1-0.node-us-east-1
            - --host=us-east-1/2=node-us-east-1-1.node-us-east-1
            - --host=us-east-1/3=node-us-east-1-2.node-us-east-1
            - --host=eu-west-1/1=node-eu-west-1-0.node-eu-west-1
            - --host=eu-west-1/2=node-eu-west-1-1.node-eu-west-1
            - --host=eu-west-1/3=node-eu-west-1-2.node-eu-west-1
            - --host=ap-southeast-2/1=node-ap-southeast-2-0.node-ap-southeast-2
            - --host=ap-southeast-2/2=node-ap-southeast-2-1.node-ap-southeast-2
            - --host=ap-southeast-2/3=node-ap-southeast-2-2.node-ap-southeast-2
          env:
            - { name: MERIDIAN_JOIN_TOKEN, valueFrom: { secretKeyRef: { name: meridian, key: token } } }
          envFrom: [{ secretRef: { name: backups, optional: true } }] # AWS credentials and settings for `meridian backup`
          ports: [{ name: kms, containerPort: 4566 }, { name: join, containerPort: 5566 }]
          # No readiness probe: the gateway must keep serving the other Regions when one is down. This pod is
          # therefore ready before any Region is. To wait for KMS, wait for the nodes' pods.
          startupProbe: { httpGet: { path: /_meridian/health, port: kms }, periodSeconds: 5, failureThreshold: 120 }
          livenessProbe: { httpGet: { path: /_meridian/health, port: kms }, periodSeconds: 10, timeoutSeconds: 5, failureThreshold: 6 }
          resources: { requests: { cpu: 100m, memory: 128Mi }, limits: { memory: 1Gi } }
          securityContext: { allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: { drop: [ALL] } }
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: identity, mountPath: /etc/meridian, readOnly: true }
      volumes:
        - name: identity
          secret: { secretName: meridian, items: [{ key: identity.yaml, path: identity.yaml }] }
  volumeClaimTemplates:
    - metadata: { name: data }
      spec: { accessModes: [ReadWriteOnce], resources: { requests: { storage: 1Gi } } }
---
apiVersion: v1
kind: Service
metadata:
  name: kms
spec:
  selector: { app: home }
  clusterIP: None # headless, to expose all ports: after a restore, a temporary node runs here until its Region's pods join
  publishNotReadyAddresses: true # nodes join before the coordinator is ready
  ports: [{ name: kms, port: 4566, targetPort: kms }, { name: join, port: 5566, targetPort: join }]
