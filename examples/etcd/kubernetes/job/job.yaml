# Runs meshkit-chaos in a cluster, as the service account from `meshkit-chaos env rbac`. See docs/systems/kubernetes.md.
apiVersion: batch/v1
kind: Job
metadata: {name: meshkit-chaos}
spec:
  backoffLimit: 0 # do not inject the faults again after a failed verdict
  activeDeadlineSeconds: 3600
  template:
    spec:
      serviceAccountName: meshkit-chaos
      restartPolicy: Never
      terminationGracePeriodSeconds: 180 # allow time for the rollback
      securityContext: {runAsNonRoot: true, seccompProfile: {type: RuntimeDefault}}
      containers:
        - name: run
          image: registry.example.org/meshkit-chaos
          workingDir: /tmp
          env:
            - {name: CLUSTER, value: eu-1}
            - {name: DOCUMENTS, value: /documents}
            - {name: HOME, value: /tmp}
          envFrom: # MESHKIT_CHAOS_HISTORY, MESHKIT_CHAOS_ARTIFACTS and the bucket's credentials
            - secretRef: {name: meshkit-chaos-history, optional: true}
          command:
            - sh
            - -c
            - |
              meshkit-chaos run --file "$DOCUMENTS/chaos-scenarios.yaml" --env "$DOCUMENTS/running.yaml" \
                --subject "cluster=$CLUSTER" --wait 10m --out results &
              trap 'kill $!' TERM
              wait $!
              verdict=$?
              wait # for the rollback, if a signal ended the first wait
              meshkit-chaos recover results --wait 2m # after a crash, the watchdog must finish before the pod ends
              meshkit-chaos history import results || exit
              if [ -z "$MESHKIT_CHAOS_HISTORY" ]; then # no shared history: the log carries the bundle home
                meshkit-chaos history push bundles || exit
                tar -cz bundles | base64 | sed 's/^/bundle: /'
              fi
              exit $verdict
          resources:
            requests: {cpu: 500m, memory: 256Mi}
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
          volumeMounts:
            - {name: documents, mountPath: /documents}
            - {name: scratch, mountPath: /tmp}
      volumes:
        - {name: documents, configMap: {name: meshkit-chaos}}
        - {name: scratch, emptyDir: {}}
