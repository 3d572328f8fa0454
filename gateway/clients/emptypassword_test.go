package clients

import (
	"crypto/ed25519"
	"errors"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/crypto/argon2"
	"google.golang.org/grpc/metadata"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
)

// cli runs the binary against the cluster in dir.
type cli struct{ dir string }

// expect runs a command, and checks its exit code and that its output contains want.
func (c cli) expect(t *testing.T, stdin string, code int, want string, args ...string) {
	t.Helper()
	check(t, testcluster.NewCLI(t, binary).Stdin(stdin).Run(append(args, "--dir", c.dir, "--timeout", "1m")...).Check(code, want))
}

func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Errorf("got %v, want an error with %q", err, text)
	}
}

// TestEmptyPassword tries every way to give an account the empty password, and to log in with it.
func TestEmptyPassword(t *testing.T) {
	ctx, tagma := t.Context(), cli{filepath.Join(t.TempDir(), "demo")}
	address := startTagmaIn(t, tagma.dir)
	conn := dial(t, address)
	c, err := client.Open(client.Options{Dir: tagma.dir, Timeout: time.Minute})
	check(t, err)
	t.Cleanup(func() { c.Close() })

	// The account "legacy" is what the first release stored for an empty password.
	secret := kv.Secret{Salt: [16]byte{1}}
	secret.Key = auth.NewSigner(ed25519.NewKeyFromSeed(argon2.IDKey(nil, secret.Salt[:], 2, 19<<10, 1, ed25519.SeedSize))).Public()
	_, err = c.Execute(ctx, kv.Access{Do: kv.UserAdd, User: "legacy", Secret: secret})
	check(t, err)
	tagma.expect(t, "", 0, "granted", "user", "grant-role", "legacy", "root")

	rules, asRoot := pb.NewAuthClient(conn), metadata.AppendToOutgoingContext(ctx, "token", prepare(t, conn)["root"])
	_, err = rules.UserAdd(asRoot, &pb.AuthUserAddRequest{Name: "added"})
	check(t, err)
	_, err = rules.UserChangePassword(asRoot, &pb.AuthUserChangePasswordRequest{Name: "reader"})
	check(t, err)
	_, err = rules.UserChangePassword(asRoot, &pb.AuthUserChangePasswordRequest{Name: "writer", HashedPassword: "aGFzaA=="})
	wantError(t, err, "hashedPassword is not supported")
	_, err = rules.UserChangePassword(asRoot, &pb.AuthUserChangePasswordRequest{Name: "root"})
	wantError(t, err, "lock out")
	tagma.expect(t, "root\n", 0, "Logged in", "user", "login", "root")
	tagma.expect(t, "\n", 2, "the password is empty", "user", "passwd", "writer", "--user", "root")
	tagma.expect(t, strings.Repeat("x", 5000), 2, "longer than", "user", "passwd", "writer", "--user", "root")

	// The audit presents the empty password's key to the replicas: it fits no new account.
	tagma.expect(t, "", 4, `"users":["legacy"]`, "user", "audit", "--user", "root", "-w", "json")
	for _, user := range []string{"legacy", "added", "reader", "writer", "root"} {
		_, err = rules.Authenticate(ctx, &pb.AuthenticateRequest{Name: user})
		wantError(t, err, "authentication failed")
		if _, err = c.Login(ctx, user, ""); !errors.Is(err, kv.CodeLoginFailed) {
			t.Errorf("Login(%s): %v", user, err)
		}
		tagma.expect(t, "\n", 1, "wrong user or password", "user", "login", user)
		r, err := http.Post("http://"+address+"/v3/auth/authenticate", "application/json", strings.NewReader(`{"name":"`+user+`"}`))
		check(t, err)
		check(t, r.Body.Close())
		if r.StatusCode != http.StatusBadRequest {
			t.Errorf("authenticating %s over HTTP: %s", user, r.Status)
		}
	}
	tagma.expect(t, "", 1, "not logged in", "get", "k", "--user", "legacy")
	tagma.expect(t, "reader\n", 1, "wrong user or password", "user", "login", "reader")
	tagma.expect(t, "writer\n", 0, "Logged in", "user", "login", "writer")
	for _, user := range []string{"legacy", "reader"} {
		tagma.expect(t, "new\n", 0, "updated", "user", "passwd", user, "--user", "root")
		tagma.expect(t, "new\n", 0, "Logged in", "user", "login", user)
	}
	tagma.expect(t, "", 0, "No user", "user", "audit", "--user", "root")
}
