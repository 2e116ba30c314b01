# SPDX-License-Identifier: Apache-2.0
# Sends a full backup of the cluster to a bucket, encrypted.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: lethe-backup
spec:
  schedule: "17 3 * * *"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 1
      # A run that hangs must not prevent the next one.
      activeDeadlineSeconds: 79200
      template:
        metadata:
          labels: {app.kubernetes.io/name: lethe, app.kubernetes.io/component: backup}
        spec:
          restartPolicy: Never
          enableServiceLinks: false
          automountServiceAccountToken: false
          securityContext:
            runAsNonRoot: true
            runAsUser: 10001
            runAsGroup: 10001
            fsGroup: 10001
            seccompProfile: {type: RuntimeDefault}
          containers:
            - name: offsite
              image: lethe:latest
              imagePullPolicy: IfNotPresent
              command: [/usr/share/lethe/ops/offsite, backup]
              args: [--backups, $(BACKUPS), --keys, $(KEYS), --recipient, $(RECIPIENT)]
              envFrom:
                - secretRef: {name: lethe-backup}
              env:
                - name: LETHE_SERVER
                  value: https://lethe-0.lethe-nodes:5001,https://lethe-1.lethe-nodes:5001,https://lethe-2.lethe-nodes:5001
                - {name: LETHE_CACERT, value: /etc/lethe/tls/ca.crt}
                - {name: HOME, value: /tmp}
              resources:
                requests: {cpu: 100m, memory: 128Mi}
                limits: {memory: 512Mi}
              securityContext:
                readOnlyRootFilesystem: true
                allowPrivilegeEscalation: false
                capabilities: {drop: [ALL]}
              volumeMounts:
                - {name: tmp, mountPath: /tmp}
                - {name: authority, mountPath: /etc/lethe/tls, readOnly: true}
          volumes:
            - {name: tmp, emptyDir: {}}
            - name: authority
              secret:
                secretName: lethe-tls
                items: [{key: ca.crt, path: ca.crt}]
---
# Sends a differential backup, with all changes since the latest full backup. The bucket keeps the newest one, and the
# first one of each hour for two days.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: lethe-differential
spec:
  schedule: "*/5 * * * *"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 1
      # A run that hangs must not prevent the next one.
      activeDeadlineSeconds: 1800
      template:
        metadata:
          labels: {app.kubernetes.io/name: lethe, app.kubernetes.io/component: differential}
        spec:
          restartPolicy: Never
          enableServiceLinks: false
          automountServiceAccountToken: false
          securityContext:
            runAsNonRoot: true
            runAsUser: 10001
            runAsGroup: 10001
            fsGroup: 10001
            seccompProfile: {type: RuntimeDefault}
          containers:
            - name: offsite
              image: lethe:latest
              imagePullPolicy: IfNotPresent
              command: [/usr/share/lethe/ops/offsite, differential]
              args: [--backups, $(BACKUPS), --keys, $(KEYS), --recipient, $(RECIPIENT)]
              envFrom:
                - secretRef: {name: lethe-backup}
              env:
                - name: LETHE_SERVER
                  value: https://lethe-0.lethe-nodes:5001,https://lethe-1.lethe-nodes:5001,https://lethe-2.lethe-nodes:5001
                - {name: LETHE_CACERT, value: /etc/lethe/tls/ca.crt}
                - {name: HOME, value: /tmp}
              resources:
                requests: {cpu: 100m, memory: 128Mi}
                limits: {memory: 512Mi}
              securityContext:
                readOnlyRootFilesystem: true
                allowPrivilegeEscalation: false
                capabilities: {drop: [ALL]}
              volumeMounts:
                - {name: tmp, mountPath: /tmp}
                - {name: authority, mountPath: /etc/lethe/tls, readOnly: true}
          volumes:
            - {name: tmp, emptyDir: {}}
            - name: authority
              secret:
                secretName: lethe-tls
                items: [{key: ca.crt, path: ca.crt}]
