// Package kubernetes tests the Helm chart and the image on a real kubelet, with the commands of
// docs/operating/containers.md. It needs root and the build tag deploy: see `make check-kubernetes`.
//
// The cluster has one host, inside a [platform.Sandbox]. Its kubelet manages no cgroups, so pods get
// no memory or CPU limits, and there is no kube-proxy, so only headless Services work.
//
// It has restricted Pod Security, and a DNS cache of 30 s. The test installs the chart, upgrades it from the newest
// release under load, administers it through one forwarded port, replaces a node, and restores an encrypted backup from
// SeaweedFS over HTTPS. It also kills all nodes at once, and starts a pod before its Secret exists.
package kubernetes
