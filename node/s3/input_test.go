package s3

import (
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/credentials/logincreds"
	"github.com/aws/aws-sdk-go-v2/credentials/ssocreds"

	"github.com/tagma-db/tagma/internal/lab/locals3"
	"github.com/tagma-db/tagma/internal/test/allocs"
)

const fullURI = "AWS_CONTAINER_CREDENTIALS_FULL_URI"

func TestLineEndsDoNotMatter(t *testing.T) {
	for _, end := range []string{"\n", "\r\n"} {
		f, _ := withSource(t, func(w http.ResponseWriter, r *http.Request, _ int64) {
			if token := r.FormValue("WebIdentityToken"); token != "token" {
				t.Errorf("STS gets the token %q", token)
			}
			locals3.GrantRole(w, r, time.Hour)
		})
		useWebIdentity(t)
		writeFile("AWS_WEB_IDENTITY_TOKEN_FILE", "token "+end)
		writeFile("AWS_CONFIG_FILE", "[default]"+end+"region = north"+end)
		if f.unset("AWS_REGION"); must(f.config()).store.region != "north" {
			t.Errorf("the region is lost between %q", end)
		}
		must(0, f.list())
	}
}

func TestConvertedFilesAreRemoved(t *testing.T) {
	f, temporary := newFixture(t), t.TempDir()
	writeFile("AWS_CONFIG_FILE", "\ufeff[default]\n")
	writeFile("AWS_SHARED_CREDENTIALS_FILE", "\ufeff[default]\n"+profileKeys)
	t.Setenv("TMPDIR", temporary)
	must(f.config())
	t.Setenv("AWS_PROFILE", "gone")
	_, err := f.config()
	requireError(t, err, `no profile "gone"`)
	if left := must(os.ReadDir(temporary)); len(left) > 0 {
		t.Errorf("copies of the files are left: %v", left)
	}
}

func TestMissingCertificatesAreNamed(t *testing.T) {
	f := newFixture(t)
	t.Setenv("AWS_CA_BUNDLE", filepath.Join(t.TempDir(), "absent"))
	requireError(t, f.list(), "absent: no such file")
}

// The SDK would skip the file, and go on to the next source.
func TestUnreadableCredentialsFileSelectsNoOtherIdentity(t *testing.T) {
	f := newFixture(t)
	useWebIdentity(t)
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", t.TempDir())
	must(0, f.list()) // with the keys in variables
	f.unset("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY")
	requireError(t, f.list(), "is a directory")
}

func TestCommandStaysWithItsSource(t *testing.T) {
	f, calls := withSource(t, func(w http.ResponseWriter, _ *http.Request, _ int64) {
		refuseRole(w, http.StatusServiceUnavailable, "Busy")
	})
	writeFile("AWS_CONFIG_FILE", "[default]\nrole_arn = "+role+"\n"+profileKeys) // the store would accept these keys
	if requireError(t, f.list(), "role_arn: STS answers"); calls.Load() != attempts {
		t.Errorf("STS was asked %d times", calls.Load())
	}
}

// It only reads the settings, and sends no request.
func TestContainerEndpointWithoutTLSMustBeLocal(t *testing.T) {
	f, _ := withSource(t, func(http.ResponseWriter, *http.Request, int64) { t.Error("the endpoint was asked") })
	t.Setenv("AWS_EC2_METADATA_DISABLED", "false")
	t.Setenv(fullURI, strings.Replace(f.URL, "127.0.0.1", "0.0.0.0", 1)) // the same server, by an address that is not for loopback
	_, err := f.config()
	requireError(t, err, "only loopback/ecs/eks hosts are allowed")
}

func TestLargeInputIsRefused(t *testing.T) {
	const endless = "/dev/zero"
	link := func(path string) {
		must(0, os.MkdirAll(filepath.Dir(path), 0o700))
		must(0, os.Symlink(endless, path))
	}
	for _, c := range []struct{ profile, variables, limit string }{
		{"", "AWS_CONFIG_FILE=" + endless, "4 MiB"},
		{"", "AWS_SHARED_CREDENTIALS_FILE=" + endless, "4 MiB"},
		{profileKeys + "ca_bundle = " + endless, "AWS_ENDPOINT_URL_S3=https://{host}", "4 MiB"},
		{"credential_process = yes", "", "4 MiB"},
		{"credential_process = head -c 5000000 " + endless, "", "4 MiB"},
		{"", "AWS_WEB_IDENTITY_TOKEN_FILE=" + endless, "4 MiB"},
		{"sso_session = work\nsso_account_id = 1\nsso_role_name = backup\n[sso-session work]\nsso_region = north\nsso_start_url = start", "", "4 MiB"},
		{"login_session = me", "", "4 MiB"},
		{"", fullURI + "=http://{host}/keys AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE=" + endless, "4 MiB"},
		{"", fullURI + "=http://{host}/keys", "16 MiB"},
		{"", "", "16 MiB"}, // from the instance
	} {
		t.Run(c.profile+c.variables, func(t *testing.T) {
			f, _ := withSource(t, func(w http.ResponseWriter, r *http.Request, _ int64) {
				if !strings.HasSuffix(r.URL.Path, "/keys") {
					must(io.WriteString(w, "keys"))
					return
				}
				for text, err := `{"Token": "`, error(nil); err == nil; text = strings.Repeat("a", 1<<16) {
					_, err = io.WriteString(w, text)
				}
			})
			link(must(ssocreds.StandardCachedTokenFilepath("work")))
			link(must(logincreds.StandardCachedTokenFilepath("me", "")))
			writeFile("AWS_CONFIG_FILE", "[default]\n"+c.profile)
			if c.profile == "" && !strings.Contains(c.variables, "AWS_SHARED") {
				t.Setenv("AWS_EC2_METADATA_DISABLED", "false")
			}
			for _, variable := range strings.Fields(c.variables) {
				name, value, _ := strings.Cut(variable, "=")
				t.Setenv(name, strings.ReplaceAll(value, "{host}", f.Listener.Addr().String()))
			}
			requireError(t, f.list(), c.limit)
		})
	}
}

func TestHangingProcessIsEnded(t *testing.T) {
	fifo := filepath.Join(t.TempDir(), "fifo")
	must(0, exec.Command("mkfifo", fifo).Run())
	for _, limit := range []time.Duration{0, 10 * time.Millisecond} { // the first ends before the command starts
		_, err := process{t.Context(), "exec cat " + fifo, limit}.Retrieve(t.Context())
		if failure := (&credentialError{processName, err}); failure.transient() || !strings.Contains(failure.Error(), "does not end") {
			t.Errorf("with %v, got %v", limit, failure)
		}
	}
}

func FuzzS3Settings(f *testing.F) {
	f.Add("[default] # ours\r\nregion: north\ns3 =\n  addressing_style = 'path' ; ours\n[profile b]\n")
	f.Fuzz(func(t *testing.T, text string) {
		allocs.Check(t, len(text), allocs.Limit{PerByte: 128, Fixed: 128 << 10}, func() {
			sharedFile{text: text}.addS3Settings(map[string]string{}, defaultProfile)
		})
	})
}
