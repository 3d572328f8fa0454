// Package sshagent signs with an Ed25519 key that the SSH agent at SSH_AUTH_SOCK holds. Such a
// signature is an ordinary one, so nodes cannot tell it from that of a key file.
//
// The agent is not trusted to work: every signature is verified, and every request has a timeout.
// Each signature may need a touch or a PIN, so a [Key] asks for one at a time, and for none after
// a failure. Most are needed by links and sessions, which can only try again. A program therefore
// runs each command under [Guard], which stops it at the first failure.
package sshagent
