# SPDX-License-Identifier: Apache-2.0
# A pod with the volume of a stopped node, for 'lethed restore'. See ../README.md.
apiVersion: v1
kind: Pod
metadata:
  name: lethe-rescue
spec:
  restartPolicy: Never
  terminationGracePeriodSeconds: 1
  enableServiceLinks: false
  automountServiceAccountToken: false
  securityContext:
    runAsNonRoot: true
    runAsUser: 10001
    runAsGroup: 10001
    fsGroup: 10001
    fsGroupChangePolicy: OnRootMismatch
    seccompProfile: {type: RuntimeDefault}
  containers:
    - name: rescue
      image: lethe:latest
      imagePullPolicy: IfNotPresent
      command: [sleep, infinity]
      workingDir: /var/lib/lethe
      envFrom:
        - secretRef: {name: lethe-backup, optional: true}
      env:
        - {name: HOME, value: /tmp}
      resources:
        limits: {memory: 2Gi}
      securityContext:
        readOnlyRootFilesystem: true
        allowPrivilegeEscalation: false
        capabilities: {drop: [ALL]}
      volumeMounts:
        - {name: data, mountPath: /var/lib/lethe}
        - {name: tmp, mountPath: /tmp}
  volumes:
    - name: data
      persistentVolumeClaim: {claimName: data-lethe-0}
    - {name: tmp, emptyDir: {}}
