# Base for one Region: a StatefulSet with one pod per node. Each sibling directory is an overlay for a specific Region.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: node
spec:
  replicas: 3
  serviceName: node
  podManagementPolicy: Parallel # start all pods together: a Region needs a quorum to become ready
  # RollingUpdate could stop a pod while a lower-numbered one is down, losing quorum.
  # cluster/deploy/README.md has an upgrade loop that checks every pod first.
  updateStrategy: { type: OnDelete }
  minReadySeconds: 5
  template:
    spec:
      terminationGracePeriodSeconds: 30
      automountServiceAccountToken: false
      enableServiceLinks: false # injected variables could be mistaken for Meridian settings
      # Without OnRootMismatch, each mount would make the key ring group-accessible and the node would reject it.
      securityContext: { runAsNonRoot: true, runAsUser: 65532, runAsGroup: 65532, fsGroup: 65532, fsGroupChangePolicy: OnRootMismatch, seccompProfile: { type: RuntimeDefault } }
      topologySpreadConstraints: # losing one host must not lose quorum
        - { maxSkew: 1, topologyKey: kubernetes.io/hostname, whenUnsatisfiable: ScheduleAnyway, labelSelector: { matchLabels: { region: this } } }
      containers:
        - name: node
          image: meridian
          imagePullPolicy: IfNotPresent
          command: [/bin/meridian, join, --data, /data/node, --region, $(REGION), --address, $(POD).node-$(REGION)]
          env:
            - { name: POD, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
            - { name: REGION, valueFrom: { fieldRef: { fieldPath: "metadata.labels['region']" } } }
            - { name: MERIDIAN_JOIN_TOKEN, valueFrom: { secretKeyRef: { name: meridian, key: token } } }
          ports: [{ name: kms, containerPort: 4576 }] # 4576 for the first Region, 4586 for the second, and so on
          startupProbe: { httpGet: { path: /_meridian/health, port: kms }, periodSeconds: 5, failureThreshold: 120 } # allows time to wait for the coordinator
          livenessProbe: { httpGet: { path: /_meridian/health, port: kms }, periodSeconds: 10, timeoutSeconds: 5, failureThreshold: 6 }
          readinessProbe: { httpGet: { path: /_meridian/ready, port: kms }, periodSeconds: 2, timeoutSeconds: 2, failureThreshold: 2 }
          lifecycle: { preStop: { sleep: { seconds: 3 } } } # let the Service stop routing here before the node transfers leadership and exits
          resources: { requests: { cpu: 100m, memory: 128Mi }, limits: { memory: 1Gi } }
          securityContext: { allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: { drop: [ALL] } }
          volumeMounts: [{ name: data, mountPath: /data }]
  volumeClaimTemplates:
    - metadata: { name: data }
      spec: { accessModes: [ReadWriteOnce], resources: { requests: { storage: 10Gi } } }
---
# Headless Service that gives pods stable DNS names, so nodes can reach each other before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: node
spec:
  clusterIP: None
  publishNotReadyAddresses: true
---
# Client endpoint for this Region. It routes to any ready node and does not depend on the coordinator.
apiVersion: v1
kind: Service
metadata:
  name: kms
spec:
  ports: [{ name: kms, port: 4566, targetPort: kms }]
---
# Preserves the Region's quorum while hosts are drained.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: node
spec:
  maxUnavailable: 1
  selector: { matchLabels: { region: this } }
