# A temporary pod with the data volume of pod 0 and all archives of the Helm chart, for the steps in
# docs/operations/application-recovery.md. Set your image, and the chart's podSecurityContext.
#
# - If the archives are in different zones, mount each in a separate pod, and use `kubectl cp`.
# - If an archive's volume was tied to a lost machine, omit it here and from the --archive options.
#   If that is /archive-0, keep old-data on another archive's volume.
apiVersion: v1
kind: Pod
metadata: { name: recovery }
spec:
  securityContext:
    runAsNonRoot: true
    runAsUser: 10001
    fsGroup: 10001
    seccompProfile: { type: RuntimeDefault }
  containers:
    - name: recovery
      image: registry.example.com/invoicing:1
      command: [sleep, infinity]
      securityContext: { allowPrivilegeEscalation: false, capabilities: { drop: [ALL] } }
      volumeMounts:
        - { name: data, mountPath: /data }
        - { name: archive-0, mountPath: /archive-0 }
        - { name: archive-1, mountPath: /archive-1 }
        - { name: archive-2, mountPath: /archive-2 }
  volumes:
    - { name: data, persistentVolumeClaim: { claimName: data-tsoracle-0 } }
    - { name: archive-0, persistentVolumeClaim: { claimName: archive-tsoracle-0 } }
    - { name: archive-1, persistentVolumeClaim: { claimName: archive-tsoracle-1 } }
    - { name: archive-2, persistentVolumeClaim: { claimName: archive-tsoracle-2 } }
