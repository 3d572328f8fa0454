package cli

import (
	"cmp"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

func readText(t *testing.T, path string) string {
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// The file has the flags that the help of etcd 3.4 and 3.7 lists.
func TestEveryEtcdFlagIsAcceptedOrExplained(t *testing.T) {
	commands := leaves(new(app).root())
	for name := range strings.FieldsSeq(readText(t, "testdata/etcd-flags.txt")) {
		for _, command := range []string{"gateway", "start"} {
			if commands[command].Flags().Lookup(name) != nil {
				continue
			}
			code, _, stderr := tagma(t, "", command, "--"+name, "secret")
			if instead := insteadOfEtcdFlag(name); code != exitUsage || instead == "" || !strings.Contains(stderr, "--"+name+": "+instead) || strings.Contains(stderr, "secret") {
				t.Errorf("%s --%s: exit code %d: %s", command, name, code, stderr)
			}
		}
	}
}

func TestEtcdNamesSetTheGatewaysFlags(t *testing.T) {
	for etcds, own := range etcdAliases {
		byFlag, byFile := leaves(new(app).root())["gateway"], leaves(new(app).root())["gateway"]
		errFlag, errFile := byFlag.ParseFlags([]string{"--" + etcds + "=5s"}), applyConfig(byFile, []byte(etcds+": 5s"))
		if errFlag != nil || errFile != nil || byFlag.Flag(own).Value.String() != "5s" || byFile.Flag(own).Value.String() != "5s" {
			t.Errorf("--%s does not set --%s: %v, %v", etcds, own, errFlag, errFile)
		}
	}
}

func TestEtcdManifests(t *testing.T) {
	dir := t.TempDir()
	config := filepath.Join(dir, "etcd.yaml")
	if err := os.WriteFile(config, []byte("client-transport-security:\n  client-cert-auth: true\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("ETCD_CLIENT_CRL_FILE", "secret")
	for line, wants := range map[string][]string{
		"gateway --cert-file=a --client-cert-auth=true --name=a --peer-key-file=b --initial-cluster=a=b --quota-backend-bytes=1": {
			"unknown flag: --name", "--name, --initial-cluster: none is needed", "--peer-key-file: none is needed", "keyspace-quota"},
		"gateway --frobnicate": {"unknown flag: --frobnicate; see `tagma gateway --help`"},
		"gateway --metrics=extensive --listen-metrics-urls=http://127.0.0.1:0": {"--metrics=extensive is etcd's level of detail"},
		"start --metrics=basic":      {"--metrics=basic is etcd's level of detail"},
		"gateway --config " + config: {`"client-transport-security" is etcd's: give`},
		"gateway --dir " + dir:       {"warning: etcd's variable ETCD_CLIENT_CRL_FILE has no effect"},
	} {
		code, _, stderr := tagma(t, "", strings.Fields(line)...)
		for _, want := range wants {
			if code == exitDone || !strings.Contains(stderr, want) || strings.Contains(stderr, "secret") {
				t.Errorf("%s: exit code %d, and no %q in: %s", line, code, want, stderr)
			}
		}
	}
}

func TestAdviceForEtcdsFlagsNamesWhatExists(t *testing.T) {
	commands := leaves(new(app).root())
	for _, row := range otherEtcdFlags {
		for _, m := range regexp.MustCompile("`(?:tagma (start|gateway) )?--([a-z-]+)`").FindAllStringSubmatch(row.instead, -1) {
			if command := cmp.Or(m[1], "gateway"); commands[command].Flag(m[2]) == nil {
				t.Errorf("the advice for %s names a flag that %s lacks: %s", row.flags, command, m[2])
			}
		}
		if _, setting, ok := strings.Cut(row.instead, "config set "); ok && !strings.Contains(commands["config set"].Long, " "+strings.TrimSuffix(setting, "`")+" ") {
			t.Errorf("the advice for %s names an unknown setting", row.flags)
		}
	}
}

func TestGetSaysHowToReadLocally(t *testing.T) {
	for _, flag := range []string{"--consistency=s", "--stale-reads 5s", "--zone a"} {
		code, _, stderr := tagma(t, "", strings.Fields("get a "+flag)...)
		if code != exitUsage || !strings.Contains(stderr, "give --verified") || !strings.Contains(stderr, "gateway there with --stale-reads") {
			t.Errorf("%s: exit code %d, and: %s", flag, code, stderr)
		}
	}
}
