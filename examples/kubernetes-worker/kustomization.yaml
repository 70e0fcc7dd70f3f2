# `kubectl apply -k examples/kubernetes-worker/` runs `celadon worker` in your application's image. docs/operations/running-as-a-service.md has the details.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - deployment.yaml
images:
  - name: shop
    newName: registry.example.com/shop # has your application and the Python package celadon
    newTag: VERSION
secretGenerator: # the Secret's name gets a hash, so a changed URL restarts the pods
  - name: orders-worker
    literals:
      - CELADON_URL=rabbit://shop:change-me@rabbitmq/
