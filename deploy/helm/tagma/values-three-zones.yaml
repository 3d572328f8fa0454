# Six nodes that survive the outage of any one of three zones; see docs/operating/containers.md.
# Use `helm install --values` with this file, and replace the zones with those of your hosts.
zones: [zone-a, zone-b, zone-c]
# Two nodes in each zone. For a larger cluster, use a multiple of three.
replicas: 6
groupSize: 6

gateway:
  # One in each zone, if gateways are enabled.
  replicas: 3
