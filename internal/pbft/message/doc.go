// Package message defines what replicas and clients send each other: the message
// types and their canonical encoding, the group configuration that scopes them,
// signature verification, and evidence of misbehaviour. It holds no protocol state.
//
// Input passes two stages. Decode checks everything that needs no signature, in time
// and memory bounded by the frame's size. Opener.Open then verifies every signature,
// including those inside certificates. A decoded message keeps its frame, and that
// frame is what is forwarded, logged and put into certificates.
//
// Evidence belongs here because it is judged from frames and public keys alone.
// Choose, the rule that derives a new view from view-changes, is shared by the
// replica that applies it and by the verifier of evidence against a primary.
package message
