// Package hostcmd writes the shell commands that an operator pastes on the admin host, to start new
// nodes or to fetch the directories of old ones. It runs nothing.
//
// A node with a loopback address runs on the admin host itself. Any other is assumed to run under the
// Debian package's service, on a host that the operator reaches with ssh and sudo. The nodes of a host that has several
// are all assumed to run under the template unit.
//
// The commands never delete or overwrite a node's data, and pasting them twice never starts two copies of one key.
package hostcmd
