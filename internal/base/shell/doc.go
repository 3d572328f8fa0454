// Package shell quotes the words of the commands that Tagma suggests, so that an operator can
// paste them whatever a directory or a keyspace is called.
package shell
