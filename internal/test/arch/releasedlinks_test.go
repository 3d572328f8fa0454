package arch

import (
	"os"
	"path"
	"strings"
	"testing"
)

// releasedLinks maps each page that v0.8's program, units or chart name to the sections that answer its reader.
// The page must have each section, or link to it.
var releasedLinks = map[string][]string{
	"docs/operating/upgrade.md":           {"#empty-passwords"},
	"docs/operating/backup.md":            {"#schedule-backups", "#verify-backups-regularly"},
	"docs/operating/containers.md":        {"#helm", "#gateways", "#three-zones", "#upgrades", "#restore-a-cluster", "#compose"},
	"docs/operating/deploy.md":            {"#run-under-systemd", "#production-checklist"},
	"docs/operating/disaster-recovery.md": {"#rebuild-the-cluster"},
	"docs/operating/evidence.md":          {"#remove-the-liar"},
	"docs/operating/gateway.md":           {"#start-a-gateway", "#serve-other-hosts"},
	"docs/operating/troubleshoot.md":      {"#a-node-stops-or-does-not-start", "#no-quorum-from-this-host", "#the-replicas-states-differ"},
	"docs/internals/testing.md":           {"#all-features-together"},
	"docs/operating/alerts.md": strings.Fields(`
		#tagmaauditloglosing #tagmabackupdamaged #tagmabackupold #tagmaclientsrefused #tagmaclientswaiting #tagmaclusterdown
		#tagmadiskfull #tagmadisklow #tagmafrequentviewchanges #tagmagatewaycontradicted #tagmaliarkeepsreplicas
		#tagmaliarneedsoperator #tagmalinkmissing #tagmalinksaturated #tagmalockold #tagmanodedown #tagmanozonetospare
		#tagmapeerunreachable #tagmaquorumlost #tagmareplicabehind #tagmareplicalying #tagmaslowdisk #tagmastatesdiffer
		#tagmatargetsmissing #tagmawalrepaired #tagmazonedown`),
}

func TestReleasedLinksLeadToTheAnswer(t *testing.T) {
	tree, err := Load(os.DirFS("../../.."))
	if err != nil {
		t.Fatal(err)
	}
	for page, sections := range releasedLinks {
		linked := map[string]bool{}
		for _, found := range link.FindAllStringSubmatch(tree.texts[page], -1) {
			linked[path.Join(path.Dir(page), found[1])] = true
		}
		for _, section := range sections {
			target := section
			if strings.HasPrefix(section, "#") {
				target, linked[page+section] = page+section, true
			}
			if !linked[target] || !tree.resolves(".", target) {
				t.Errorf("%s does not lead to %s, which readers of a released link need", page, section)
			}
		}
	}
}
