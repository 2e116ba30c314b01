# SPDX-License-Identifier: Apache-2.0
# Sends encrypted backups to a bucket: a differential one every five minutes or when an erasure waits, and once a day a
# full one too.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: lethe-backup
spec:
  schedule: "* * * * *"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 0
      # A run that hangs must not prevent the next ones for long. Raise this if a full backup takes longer.
      activeDeadlineSeconds: 7200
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
            - name: backup
              image: lethe:latest
              imagePullPolicy: IfNotPresent
              command: [/usr/share/lethe/ops/backup]
              args: [save, --if-due]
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
