// Package importmark names the lease by which an import that follows an etcd marks its keyspace.
//
// Such an import writes each of etcd's revisions under the same number, and cannot continue once
// anything else has used one. Package client therefore skips no revision while the lease exists.
// A lease makes no revision itself, and expires if the import is killed.
package importmark
