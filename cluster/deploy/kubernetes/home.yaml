# The home: the cluster's folder, and the front door of all Regions. While it is away, Regions go on and answer at their own Services.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: home
spec:
  replicas: 1 # never more
  serviceName: kms
  selector: { matchLabels: { app: home } }
  template:
    metadata:
      labels: { app: home }
    spec:
      terminationGracePeriodSeconds: 30
      automountServiceAccountToken: false
      enableServiceLinks: false
      # Without OnRootMismatch each mount would open the key ring's files to the group, and the node would refuse them.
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
          envFrom: [{ secretRef: { name: backups, optional: true } }] # settings of AWS clients, for `meridian backup`
          ports: [{ name: kms, containerPort: 4566 }, { name: join, containerPort: 5566 }]
          # No readiness: it answers for the other Regions when one is away.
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
  clusterIP: None # the name leads to all ports of the home: after a loss, a node there stands in until its Region's pods have joined
  publishNotReadyAddresses: true # nodes join before it is ready
  ports: [{ name: kms, port: 4566, targetPort: kms }, { name: join, port: 5566, targetPort: join }]
