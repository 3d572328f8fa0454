// Package localreads tests which replicas a gateway reads from, and how old the results are. It runs six real nodes
// in three zones, and gateways for etcd's and DynamoDB's APIs, in virtual time (package bubble).
package localreads
