// Package systemd tests the Debian package on hosts that run a real systemd, by typing the blocks of
// the manual on them. Its test needs root and the build tag deploy: see `make check-systemd`.
//
// The hosts run Debian 12 under systemd-nspawn. The test makes a new installation, an upgrade from the newest release
// under load, and a rebuild, a restore and a replacement with the commands that Tagma prints. It also reboots all
// hosts, and has the timer start a backup. Another cluster has two nodes on each host, under the template unit.
package systemd
