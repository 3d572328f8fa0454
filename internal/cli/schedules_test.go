package cli

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

// TestScheduledBackupsHaveValidCommandLines parses what the timer and the CronJob run.
func TestScheduledBackupsHaveValidCommandLines(t *testing.T) {
	value := regexp.MustCompile(`\{\{.*?\}\}`)
	for file, pattern := range map[string]string{
		"systemd/tagma-backup.service":     `(?m)^ExecStart=/usr/bin/tagma (.*)$`,
		"helm/tagma/templates/backup.yaml": `(?m)^ +args: \[(.*)\]$`,
	} {
		text, err := os.ReadFile("../../deploy/" + file)
		if err != nil {
			t.Fatal(err)
		}
		series := string(regexp.MustCompile(`(?:Environment=SERIES=|\$series := .* default ")([^"\n]*)`).FindSubmatch(text)[1])
		expanded := strings.NewReplacer("${SERIES}", series, "{{ quote $series }}", series).Replace(string(text))
		var got []string
		for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(expanded, -1) {
			line := strings.Fields(strings.ReplaceAll(value.ReplaceAllString(match[1], "1"), ",", " "))
			if stderr, err := checkLine(t, line...); stderr != "" || err != nil {
				t.Errorf("%s: %q: %q, %v", file, line, stderr, err)
			}
			cmd, rest, _ := new(app).root().Find(line) // checkLine has found it
			if err := cmd.ParseFlags(rest); err != nil {
				t.Fatal(err)
			}
			got = append(got, cmd.CommandPath()+" "+strings.Join(cmd.Flags().Args(), " "))
		}
		const prune = "tagma backup prune /var/lib/tagma-backup/series"
		want := "tagma backup /var/lib/tagma-backup/series; " + prune
		if strings.HasPrefix(file, "helm/") { // with backup.pruneDamaged
			want = prune + "; " + want
		}
		if strings.Join(got, "; ") != want {
			t.Errorf("%s runs %q, want %s", file, got, want)
		}
	}
}
