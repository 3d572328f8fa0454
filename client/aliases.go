package client

import (
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/transport"
)

// These name the types of internal packages that the signatures of client, kv and node use.
type (
	// PublicKey is the Ed25519 key of a client, an operator or a node, as an array of 32 bytes.
	PublicKey = auth.PublicKey
	// Signer has a private key. Its methods are Public() PublicKey and Sign(statement []byte) []byte.
	Signer = auth.Signer
	// Digest is a SHA-256 hash, such as the ID of a cluster, as an array of 32 bytes.
	Digest = wire.Digest
	// GroupConfig describes a group in one epoch. Its fields include Cluster, Group, Epoch and Members.
	GroupConfig = message.Config
	// LinkEvent is what has happened on a connection to a node. Its fields include Kind, which
	// prints as a name, the node's Addr, and a Reason for people.
	LinkEvent = transport.Event
)
