// Package sshagent signs with an Ed25519 key that the SSH agent at SSH_AUTH_SOCK holds. Such a
// signature is an ordinary one, so nodes cannot tell it from that of a key file.
//
// The key may be on a smart card, which signs at most [CardMessageBytes], and each signature may need
// a touch or a PIN. The agent therefore signs only decisions, such as proposals, and one delegation
// to a [Temporary] key, which signs the handshakes and requests of the process. Where a cluster is
// too old for that, the agent signs them itself, if it can. The wait for a signature stops the clock
// of [Now] and [WithTimeout].
//
// A command thus asks once to connect with the operator's key, and once for each decision. It asks again
// if it switches to a restored cluster, and after every 11 hours that it runs.
//
// The agent is not trusted to work: every signature is verified, and every request has a timeout.
// A [Key] asks for one signature at a time, and for none after a failure. Links and sessions could
// only try again, so a program runs each command under [Guard], which stops it at the first failure.
package sshagent
