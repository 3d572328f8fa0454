// Command bench compares Tagma with etcd and hashicorp/raft on one Linux machine.
//
// It builds and starts real servers with their default settings, loads them in
// turns so that the machine's noise affects all alike, and writes Markdown tables
// and SVG plots for docs/performance.md. Values are random and do not compress.
//
//	go run -C bench .
//	go run -C bench . -workloads volume -keys 4000000
//	go run -C bench . -workloads hot -baseline /usr/local/bin/tagma
//	go run -C bench . -workloads sustained,scale,restart -turns 1
//	go run -C bench . -workloads smallbank -turns 2
//	go run -C bench . -workloads control-plane
//	go run -C bench . -workloads etcd-benchmark -size 0.5
//	go run -C bench . -workloads dynamodb
//	go run -C bench . -workloads fleet -agents 250 -variants shared-both
//
// The links workload needs root. It gives each server and client a host of its own,
// with a limited link:
//
//	go run -C bench . -workloads links -mbit 100 -value 65536
//
// So do the variants of the fleet workload in which each host has its own address.
package main
