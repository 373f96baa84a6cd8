# Tells Kustomize where our objects name images and Kubernetes objects. Copy it, and list it under `configurations:`.
images:
- {group: octelium.com, kind: Service, path: spec/config/upstream/container/image}
- {group: octelium.com, kind: Service, path: spec/config/plugins/extProc/container/image}
- {group: octelium.com, kind: Service, path: spec/config/http/plugins/extProc/container/image}
- {group: octelium.com, kind: Service, path: spec/config/llm/plugins/extProc/container/image}
- {group: octelium.com, kind: Service, path: spec/config/mcp/plugins/extProc/container/image}
- {group: octelium.com, kind: Service, path: spec/config/http/llm/plugins/extProc/container/image}
- {group: octelium.com, kind: Service, path: spec/config/http/mcp/plugins/extProc/container/image}
- {group: octelium.com, kind: Service, path: spec/dynamicConfig/configs/upstream/container/image}
- {group: octelium.com, kind: Service, path: spec/dynamicConfig/configs/plugins/extProc/container/image}
- {group: octelium.com, kind: Service, path: spec/dynamicConfig/configs/http/plugins/extProc/container/image}
- {group: octelium.com, kind: Service, path: spec/dynamicConfig/configs/llm/plugins/extProc/container/image}
- {group: octelium.com, kind: Service, path: spec/dynamicConfig/configs/mcp/plugins/extProc/container/image}
- {group: octelium.com, kind: Service, path: spec/dynamicConfig/configs/http/llm/plugins/extProc/container/image}
- {group: octelium.com, kind: Service, path: spec/dynamicConfig/configs/http/mcp/plugins/extProc/container/image}
nameReference:
- kind: Secret
  version: v1
  fieldSpecs:
  - {group: octelium.com, kind: Secret, path: dataFrom/kubernetesSecretRef/name}
  - {group: octelium.com, kind: Secret, path: data/kubernetesSecretRef/name}
  - {group: octelium.com, kind: Secret, path: spec/data/kubernetesSecretRef/name}
  - {group: octelium.com, kind: Service, path: spec/config/upstream/container/env/kubernetesSecretRef/name}
  - {group: octelium.com, kind: Service, path: spec/config/upstream/container/imagePullSecrets/name}
  - {group: octelium.com, kind: Service, path: spec/dynamicConfig/configs/upstream/container/env/kubernetesSecretRef/name}
  - {group: octelium.com, kind: Service, path: spec/dynamicConfig/configs/upstream/container/imagePullSecrets/name}
- kind: PersistentVolumeClaim
  version: v1
  fieldSpecs:
  - {group: octelium.com, kind: Service, path: spec/config/upstream/container/volumes/persistentVolumeClaim/name}
  - {group: octelium.com, kind: Service, path: spec/dynamicConfig/configs/upstream/container/volumes/persistentVolumeClaim/name}
- kind: ServiceAccount
  version: v1
  fieldSpecs:
  - {group: octelium.com, kind: Service, path: spec/config/upstream/container/serviceAccountName}
  - {group: octelium.com, kind: Service, path: spec/dynamicConfig/configs/upstream/container/serviceAccountName}
