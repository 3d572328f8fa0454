package mix

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"

	"golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/agent"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/cluster/files/sshagent"
)

// agentSocket is in the run's directory, which is the working directory of its commands.
const agentSocket = "agent"

// smartCard is an agent that refuses long messages.
type smartCard struct{ agent.Agent }

func (c smartCard) Sign(key ssh.PublicKey, message []byte) (*ssh.Signature, error) {
	if len(message) > 256 {
		return nil, errors.New("the message is too long for the card")
	}
	return c.Agent.Sign(key, message)
}

// moveKeyToAgent serves an SSH agent until ctx ends, and leaves it the only copy of the operator's
// key. All commands of the run then depend on it.
func (r *run) moveKeyToAgent(ctx context.Context, s *site) error {
	dir, keys := r.path(s.operator()), smartCard{agent.NewKeyring()}
	private, err := files.ReadKey(filepath.Join(dir, files.KeyFile))
	if err != nil {
		return err
	}
	listener, err := net.Listen("unix", r.path(agentSocket))
	if err != nil {
		return errors.Join(err, errors.New("the path of a socket must be short; choose another --dir"))
	}
	context.AfterFunc(ctx, func() { _ = listener.Close() }) // it fails only the second time
	go func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			go func() { _, _ = agent.ServeAgent(keys, conn), conn.Close() }() // the command reports a failure
		}
	}()
	public := sshagent.EncodePublicKey(auth.NewSigner(private).Public())
	return errors.Join(keys.Add(agent.AddedKey{PrivateKey: private}), os.WriteFile(filepath.Join(dir, files.AgentKeyFile), public, 0o644),
		os.Remove(filepath.Join(dir, files.KeyFile)))
}

// signWithAgent changes a harmless setting with a proposal, for which the client's key connects. Half
// of the time it uses only the operator's directory instead, so that a temporary key connects and submits.
func (t *turn) signWithAgent(ctx context.Context) error {
	if t.random.IntN(2) == 0 {
		return t.operate(ctx, "config", "set", "balance-tolerance", pick(t.random, "10", "11"), "--dir", t.site.operator()).err()
	}
	file := t.unique("proposal")
	for _, step := range [][]string{
		{"config", "set", "balance-tolerance", pick(t.random, "10", "11"), "--propose", file},
		{"proposal", "sign", file},
		{"proposal", "submit", file},
	} {
		if err := t.operate(ctx, append(step, "--operator", t.site.operator())...).err(); err != nil {
			return err
		}
	}
	return nil
}
