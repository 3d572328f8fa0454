package clients

import (
	"fmt"
	"io"
	"os"
	"path/filepath"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/tagma-db/tagma/internal/test/testcluster"
)

func (m *migration) accounts() {
	_, err := m.source.UserAddWithOptions(m.ctx, "cert", "", &clientv3.UserAddOptions{NoPassword: true})
	check(m.T, err)
	prepare(m.T, m.source.ActiveConnection())
	login := func(at *clientv3.Client, user, password string) *clientv3.Client {
		return connectWith(m.T, clientv3.Config{Endpoints: at.Endpoints(), Username: user, Password: password})
	}
	source := login(m.source, "root", "root")
	snapshot, err := source.SnapshotWithVersion(m.ctx)
	check(m.T, err)
	data, err := io.ReadAll(snapshot.Snapshot)
	check(m.T, err)
	file := filepath.Join(m.TempDir(), "db")
	check(m.T, os.WriteFile(file, data, 0o600))

	m.cli.expect(m.T, "", 0, `need a password: ["other" "reader" "revoked" "root" "writer"]`, "restore", file, "--keyspace", m.keyspace)
	_, err = m.target.Get(m.ctx, "k")
	wantError(m.T, err, "user name is empty")
	_, err = m.target.Authenticate(m.ctx, "reader", "")
	wantError(m.T, err, "authentication failed")
	for _, user := range []string{"reader", "root"} {
		m.cli.expect(m.T, "new\n", 0, "updated", "user", "passwd", user, "--user", "root", "--keyspace", m.keyspace)
	}
	if got, want := m.describeAccounts(login(m.target, "root", "new")), m.describeAccounts(source); got != want {
		m.Errorf("imported\n%swant\n%s", got, want)
	}
	found, err := login(m.target, "reader", "new").Get(m.ctx, "k")
	if check(m.T, err); found.Count != 1 {
		m.Error("the key is missing")
	}

	m.cli.expect(m.T, "", 0, "", "role", "add", "own", "--keyspace", "prepared")
	m.cli.expect(m.T, "", 1, "has its own users or roles", "restore", file, "--keyspace", "prepared")
	m.cli.expect(m.T, "own\n", 0, "", "user", "add", "own", "--keyspace", "staffed")
	m.cli.expect(m.T, "", 1, "has its own users or roles", "restore", file, "--keyspace", "staffed")

	// The accounts return to an etcd too, where only root has a password.
	saved, dir := filepath.Join(m.TempDir(), "db"), filepath.Join(m.TempDir(), "etcd")
	m.cli.expect(m.T, "new\n", 0, "", "user", "login", "root", "--keyspace", m.keyspace)
	m.cli.expect(m.T, "back\n", 0, "", "snapshot", "save", saved, "--etcd-password", "--user", "root", "--keyspace", m.keyspace)
	testcluster.NewCLI(m.T, etcdTool(m.T, "etcdutl")).Output("snapshot", "restore", saved, "--data-dir", dir)
	back := open(m.T, startEtcdIn(m.T, dir))
	_, err = back.Get(m.ctx, "k")
	wantError(m.T, err, "user name is empty")
	for _, password := range []string{"", "new", "back"} {
		_, err = back.Authenticate(m.ctx, "reader", password)
		wantError(m.T, err, "authentication failed")
	}
	if got, want := m.describeAccounts(login(back, "root", "back")), m.describeAccounts(source); got != want {
		m.Errorf("exported\n%swant\n%s", got, want)
	}
}

func (m *migration) describeAccounts(c *clientv3.Client) (text string) {
	users, err := c.UserList(m.ctx)
	check(m.T, err)
	for _, name := range users.Users {
		user, err := c.UserGet(m.ctx, name)
		check(m.T, err)
		text += fmt.Sprintln(name, user.Roles)
	}
	roles, err := c.RoleList(m.ctx)
	check(m.T, err)
	for _, name := range roles.Roles {
		role, err := c.RoleGet(m.ctx, name)
		check(m.T, err)
		text += fmt.Sprintln(name, role.Perm)
	}
	return text
}
