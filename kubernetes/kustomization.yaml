# `kubectl apply -k kubernetes/` runs the bridge that bridge.yaml describes. docs/operations/running-as-a-service.md has the steps before that.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - deployment.yaml
  - disruption-budget.yaml
images:
  - name: celadon
    newName: registry.example.com/celadon # where you have put the image
    newTag: VERSION # which `celadon --version` says
configMapGenerator:
  - name: celadon
    files:
      - bridge.yaml
secretGenerator:
  - name: celadon
    literals:
      - rabbitmq=change-me # the broker's password: {credential:rabbitmq} in bridge.yaml
generatorOptions:
  disableNameSuffixHash: true # a changed file reaches bridges that run, and they follow it
