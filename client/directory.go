package client

import (
	"crypto/ed25519"

	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// Constants of a cluster's files.
const (
	GenesisFormat = files.GenesisFormat
	GenesisFile   = files.GenesisFile
	KeyFile       = files.KeyFile
)

type (
	// Genesis is the content of genesis.json: a cluster's first members, clients,
	// operators and parameters. The SHA-256 of its encoding identifies the cluster.
	Genesis = files.Genesis
	// GenesisNode is one member in a Genesis.
	GenesisNode = files.GenesisNode
	// GenesisGroup is one group in a Genesis, with the IDs of its members.
	GenesisGroup = files.GenesisGroup
	// GenesisIdentity gives a client key in a Genesis its name and rights.
	GenesisIdentity = files.GenesisIdentity
	// GenesisParams are the protocol parameters in a Genesis, with their units.
	GenesisParams = files.GenesisParams
	// Recovered names the state from which a recovered or restored cluster starts.
	Recovered = files.Recovered
)

// DefaultGenesisParams returns the protocol parameters that `tagma init` gives a cluster.
func DefaultGenesisParams() GenesisParams { return files.NewGenesisParams(message.Defaults()) }

// ReadGenesis reads and validates a genesis file of at most 1 GiB. Above 1 MiB, the
// file must have the layout in which Tagma wrote it.
func ReadGenesis(path string) (*Genesis, error) { return files.ReadGenesis(path) }

// DecodeGenesis parses and validates the content of a genesis file.
func DecodeGenesis(raw []byte) (*Genesis, error) { return files.DecodeGenesis(raw) }

// ParseKey parses a public key in lower-case hexadecimal, and refuses weak keys.
func ParseKey(text string) (PublicKey, error) { return files.ParseKey(text) }

// ReadKey reads an Ed25519 private key in PKCS#8 PEM. The file must be private to
// its owner, or have mode 0440.
func ReadKey(path string) (ed25519.PrivateKey, error) { return files.ReadKey(path) }

// WriteKey durably writes a private key to a new file of mode 0600.
func WriteKey(path string, key ed25519.PrivateKey) error { return files.WriteKey(path, key) }
