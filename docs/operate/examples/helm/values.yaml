# The image that `make packages` makes, in a registry that the cluster reads, such as registry.example/onggi:0.3.0-dev.
image: ""
imagePullSecrets: []

# A Secret with ONGGI_ROOT_ACCESS_KEY and ONGGI_ROOT_SECRET_KEY, made before the first start. It may also have
# ONGGI_MASTER_KEY; otherwise the first pod makes that key, and the others get it when they join.
rootSecret: onggi-root

# Pods. Three or more survive the loss of one. Two are a mirror, which serves only while both run.
# Before there are fewer, drain and remove the last node.
replicas: 3

# Volumes of each pod, best on disks of their own. Kubernetes cannot change these three for existing pods.
disks: 1
diskSize: 100Gi
storageClass: ""

# Whether pod 0 may begin a new cluster, if its disks are empty and no other pod answers. By default `helm install`
# allows it, and `helm upgrade` ends that. Set it to true if no pod was ready before the first upgrade, and to false
# after the first start if another program than Helm installs the chart.
found: null

# Settings by their environment variables (docs/reference/configuration.md), as texts. Some are for the first start
# only, such as ONGGI_CLUSTER_GROUPS.
settings: {}

# A Secret with tls.crt, tls.key and ca.crt, for the names in templates/access.yaml. By default the chart makes one.
tlsSecret: ""

# Never two pods on one machine, since its loss would take both. Set it to false only to try the chart on one machine.
onePerMachine: true
nodeSelector: {}
tolerations: []

resources:
  requests: { cpu: "1", memory: 2Gi }
  limits: { memory: 4Gi }

# Ingresses. Each has a host, a port (`s3`, or `web`, which is HTTPS), and may have a tlsSecret, a className and
# annotations: the controller must neither limit nor buffer bodies, and keep the header Host.
ingresses: []

# Lets the Prometheus operator collect metrics.
serviceMonitor: false
