# Restores the cluster defined in kubernetes/ from backups into a new coordinator volume.
# Set your backup location and image first. See docs/region-loss.md for when to use it.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: data-home-0 # the claim name that the coordinator's StatefulSet expects
spec: { accessModes: [ReadWriteOnce], resources: { requests: { storage: 1Gi } } }
---
apiVersion: batch/v1
kind: Job
metadata:
  name: restore
spec:
  backoffLimit: 2
  template:
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      securityContext: { runAsNonRoot: true, runAsUser: 65532, runAsGroup: 65532, fsGroup: 65532, fsGroupChangePolicy: OnRootMismatch, seccompProfile: { type: RuntimeDefault } }
      containers:
        - name: restore
          image: meridian
          imagePullPolicy: IfNotPresent
          command:
            - /bin/meridian
            - restore
            # If the Job's log lists several histories, name the files of one instead, each on a line of its own.
            - s3://backups/meridian/
            - --keyring=/keyrings/us-east-1,/keyrings/eu-west-1,/keyrings/ap-southeast-2
            - --data=/data/home
            - --listen-peers=kms.meridian
            - --host=us-east-1/1=node-us-east-1-0.node-us-east-1
            - --host=us-east-1/2=node-us-east-1-1.node-us-east-1
            - --host=us-east-1/3=node-us-east-1-2.node-us-east-1
            - --host=eu-west-1/1=node-eu-west-1-0.node-eu-west-1
            - --host=eu-west-1/2=node-eu-west-1-1.node-eu-west-1
            - --host=eu-west-1/3=node-eu-west-1-2.node-eu-west-1
            - --host=ap-southeast-2/1=node-ap-southeast-2-0.node-ap-southeast-2
            - --host=ap-southeast-2/2=node-ap-southeast-2-1.node-ap-southeast-2
            - --host=ap-southeast-2/3=node-ap-southeast-2-2.node-ap-southeast-2
          envFrom: [{ secretRef: { name: backups } }]
          securityContext: { allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: { drop: [ALL] } }
          volumeMounts: [{ name: data, mountPath: /data }, { name: keyrings, mountPath: /keyrings, readOnly: true }]
      volumes:
        - { name: data, persistentVolumeClaim: { claimName: data-home-0 } }
        - { name: keyrings, secret: { secretName: keyrings } }
