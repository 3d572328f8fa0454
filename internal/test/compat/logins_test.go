//go:build scaleout

package compat

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/test/testcluster"
)

// checkReleasedLogins requires that a released command and gateway log in to nodes of this build,
// also after legacy logins are turned off.
// That gateway shares its client key and its tokens with one of this build.
func checkReleasedLogins(t *testing.T, c *operated, released string) {
	flags := []string{"--dir", c.Dir, "--keyspace", "guarded", "--timeout", "1m"}
	run := func(tagma, command string, code int, text string) {
		t.Helper()
		check(t, testcluster.NewCLI(t, tagma).Stdin("secret\nsecret\n").Run(append(strings.Fields(command), flags...)...).Check(code, text))
	}
	for _, command := range []string{"user add root", "user grant-role root root", "auth enable", "user login root", "put k v --user root"} {
		run(released, command, 0, "")
	}
	var gateways []string
	for _, tagma := range []string{released, c.tagma} {
		address, _ := testcluster.NewCLI(t, tagma).Gateway(append([]string{"--verified-reads"}, flags...)...)
		gateways = append(gateways, "http://"+address)
	}
	for _, issuer := range gateways {
		for _, other := range gateways {
			testcluster.Await(t, func() error { // a proof may be from before the login
				return readWithToken(t, issuer, other)
			})
		}
	}

	c.govern("config", "set", "legacy-logins", "off")
	run(released, "get k --user root", 1, "not logged in")
	run(released, "user login root", 0, "")
	run(c.tagma, "user login root", 0, "")
	run(released, "get k --user root", 0, "v")
}

// readWithToken logs in at one gateway, and makes a verified read at another.
func readWithToken(t *testing.T, issuer, other string) error {
	var answer struct{ Token, Message string }
	post := func(url, body string) error {
		request, err := http.NewRequestWithContext(t.Context(), http.MethodPost, url, strings.NewReader(body))
		check(t, err)
		if answer.Token != "" {
			request.Header.Set("Authorization", answer.Token)
		}
		response, err := http.DefaultClient.Do(request)
		if err != nil {
			return err
		}
		err = errors.Join(json.NewDecoder(response.Body).Decode(&answer), response.Body.Close())
		if response.StatusCode != http.StatusOK {
			return fmt.Errorf("%s: %s: %s", url, response.Status, answer.Message)
		}
		return err
	}
	if err := post(issuer+"/v3/auth/authenticate", `{"name":"root","password":"secret"}`); err != nil {
		return err
	}
	return post(other+"/v3/kv/range", `{"key":"aw==","serializable":true}`)
}
