package cli

import (
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/catalog"
)

func TestNextStepsNameTheCluster(t *testing.T) {
	t.Setenv("TAGMA_DIR", "exported")
	for _, c := range []struct{ dir, via, next, want string }{
		{"shop", "", "see `tagma status`, or `tagma node replace 2`", "see `tagma status --dir shop`, or `tagma node replace 2 --dir shop`"},
		{"my shop; id", "0=a:1", "`tagma recover`", "`tagma recover --dir 'my shop; id' --via 0=a:1`"},
		{defaultDir, "", "`tagma evidence ls`", "`tagma evidence ls --dir ./tagma-demo`"},
		{"shop", "", "delete \"a\\\"`tagma status`\", or see `tagma doctor`", "delete \"a\\\"`tagma status`\", or see `tagma doctor --dir shop`"},
		{"shop", "", "`tagma config set 'a\"b' SIZE` or \"c\"", "`tagma config set 'a\"b' SIZE --dir shop` or \"c\""},
		{"shop", "", "`" + catalog.Command("delete", "crm/tables/--dir/", "--yes") + "`", "`tagma table delete --yes --keyspace=crm --dir shop -- --dir`"},
		{"shop", "", "`" + catalog.CompactCommand("crm/tables/-t/") + "`", "`tagma table compact --keep 0 --keyspace=crm --dir shop -- -t`"},
		{"shop", "", "`tagma keyspace move -- -k 1`", "`tagma keyspace move --dir shop -- -k 1`"},
		{"exported", "", "`tagma status`", "`tagma status`"},
		{"shop", "", "`tagma status --dir new`", "`tagma status --dir new`"},
		{"shop", "", "`tagma recover quorum` or `tagma restore`", "`tagma recover quorum` or `tagma restore`"},
	} {
		a := &app{dir: c.dir, routing: routingFlags{via: coordinators{given: strings.Fields(c.via)}}}
		if got := a.forThisCluster(c.next); got != c.want {
			t.Errorf("got %s, want %s", got, c.want)
		}
	}
}

func TestSuggestedCommandsSurviveAShell(t *testing.T) {
	for got, want := range map[string]string{
		putCommand("$HOME/tables", "a b"): `tagma put 'a b' '' --keyspace '$HOME/tables'`,
		putCommand("shop", "-x"):          `tagma put --keyspace shop -- -x ''`,
		logInFirst("-h"):                  "run `tagma user login -- -h` once, then --user -h",
		logInFirst("$(id)"):               "run `tagma user login '$(id)'` once, then --user '$(id)'",
	} {
		if got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestCommandsThatGetTheClustersFlagsHaveThem(t *testing.T) {
	for _, parent := range new(app).root().Commands() {
		for _, cmd := range append(parent.Commands(), parent) {
			if clusterCommand.MatchString("`"+cmd.CommandPath()+"`") && (cmd.Flag("dir") == nil || cmd.Flag("via") == nil) {
				t.Errorf("%s lacks --dir or --via", cmd.CommandPath())
			}
		}
	}
}

func TestOnlyTheNextStepOfAnErrorGetsTheClustersFlags(t *testing.T) {
	const cause, next = "the server said: `tagma status`", "see `tagma doctor`"
	for _, c := range []struct {
		app  *app
		want string
	}{
		{&app{}, cause + "; see `tagma doctor --dir 'my shop'`\n"},
		{&app{createsDir: true}, cause + "; " + next + "\n"},
		{&app{format: "json"}, `"next":"` + next + "\"}\n"},
	} {
		var printed strings.Builder
		restore := c.app.restoreCmd()
		c.app.err, c.app.dir = &printed, "my shop"
		if c.app.complain(restore, advice.Refuse(next, cause)); !strings.HasSuffix(printed.String(), c.want) {
			t.Errorf("got %q, want it to end in %q", &printed, c.want)
		}
	}
}
