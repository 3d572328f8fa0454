package s3_test

import (
	"crypto/sha1"
	"crypto/sha256"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/node/internal/series"
	"github.com/tagma-db/tagma/node/s3"
)

// Case is what a user has set up. An outcome is as Trial.Outcome has it, so it is empty for a failure.
type Case struct {
	Name                string
	Config, Credentials string            // the files in ~/.aws
	Variables           string            // separated by spaces
	Files               map[string]string // by their paths below HOME
	Secret              string            // that the store expects, if it is not "secret"

	Want    string // the outcome
	Warning string // a part of a warning or of the error. If this is empty, there is none.
}

// Every endpoint of a case is the mock. A case that removes AWS_ENDPOINT_URL_S3 has no region, with which a command would turn to AWS.
func TestSettingsChooseTheIdentityAndTheServer(t *testing.T) {
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "AWS_") {
			t.Setenv(name, "")
		}
	}
	for _, c := range slices.Concat(unusedSettings, syntax, profiles, servers, roles, identities, processes, sessions, failingSources, precedence, refused) {
		t.Run(c.Name, func(t *testing.T) {
			trial, said := c.Start(t), ""
			for _, variable := range trial.Environment {
				name, value, _ := strings.Cut(variable, "=")
				t.Setenv(name, value)
			}
			store, _, err := series.OpenBucket(s3.WithWarnings(t.Context(), func(warning string) { said += warning + "\n" }), location)
			if err == nil {
				_, err = store.List("")
			}
			if err != nil {
				said += err.Error()
			}
			if got := trial.Outcome(); got != c.Want || (err == nil) != (got != "") || !strings.Contains(said, c.Warning) || (c.Warning == "" && said != "") {
				t.Errorf("the outcome is %q with %q, want %q with %q", got, said, c.Want, c.Warning)
			}
		})
	}
}

const (
	inVariables = "AWS_ACCESS_KEY_ID=variable AWS_SECRET_ACCESS_KEY=secret "
	withSTS     = "AWS_ENDPOINT_URL_STS={http} "
	webToken    = "AWS_WEB_IDENTITY_TOKEN_FILE={home}/token "
	web         = webToken + withSTS
	metadata    = "AWS_EC2_METADATA_DISABLED=false "
	container   = metadata + "AWS_EC2_METADATA_SERVICE_ENDPOINT= AWS_CONTAINER_CREDENTIALS_FULL_URI={http}/container "
	noEndpoint  = "AWS_ENDPOINT_URL_S3= "
	secure      = "AWS_ENDPOINT_URL_S3={https} "

	head    = "[default]\n"
	keys    = "aws_access_key_id = file\naws_secret_access_key = secret\n"
	others  = "aws_access_key_id = other\naws_secret_access_key = secret\n"
	base    = "[profile base]\n" + others
	role    = "role_arn = arn:aws:iam::123456789012:role/role\n"
	denied  = "role_arn = arn:aws:iam::123456789012:role/denied\n"
	process = "credential_process = cat {home}/output\n"
	sso     = "sso_account_id = 1\nsso_role_name = backup\n"
	session = "sso_session = work\n[sso-session work]\nsso_region = us-east-1\nsso_start_url = {http}\n"
)

// output is that of a credential_process.
func output(field string) string {
	return `{"AccessKeyId": "process", "SecretAccessKey": "secret", ` + field + `}`
}

func ssoToken(name, fields string) map[string]string {
	return map[string]string{fmt.Sprintf(".aws/sso/cache/%x.json", sha1.Sum([]byte(name))): `{"accessToken": "token", ` + fields + `}`}
}

var unusedSettings = []Case{
	{Name: "valid settings of the SDK", Config: head + keys + "retry_mode = adaptive\nmax_attempts = 1\ndefaults_mode = auto\nauth_scheme_preference = sigv4a\n", Want: "file"},
	{Name: "invalid setting", Config: head + keys + "retry_mode = legacy\n", Warning: "retry_mode"},
	{Name: "invalid variable", Variables: inVariables + "AWS_USE_FIPS_ENDPOINT=1", Warning: "AWS_USE_FIPS_ENDPOINT"},
	{Name: "unknown addressing_style", Config: head + keys + "s3 =\n  addressing_style = host\n", Want: "file", Warning: "addressing_style is ignored"},
	{Name: "comment after addressing_style", Config: head + keys + "s3 =\n  addressing_style = path # ours\n", Want: "file"},
	{Name: "other S3 setting", Config: head + keys + "s3 =\n  max_bandwidth = 1MB/s\n", Want: "file", Warning: "max_bandwidth"},
}

var syntax = []Case{
	{Name: "CRLF", Config: "[default]\r\nregion = north\r\n", Credentials: strings.ReplaceAll(head+keys, "\n", "\r\n"), Want: "file in north"},
	{Name: "plain", Credentials: head + keys + "aws_session_token = token\n", Want: "file+token"},
	{Name: "byte order mark and CRLF", Config: "\ufeff[default]\r\nregion = north\r\n", Credentials: "\ufeff" + strings.ReplaceAll(head+keys, "\n", "\r\n"), Want: "file in north"},
	{Name: "UTF-16", Credentials: "\xff\xfe" + strings.Join(strings.Split(head+keys, ""), "\x00") + "\x00", Want: "file"},
	{Name: "UTF-16 without a byte order mark", Credentials: strings.Join(strings.Split(head+keys, ""), "\x00") + "\x00", Warning: "save it as UTF-8"},
	{Name: "CR", Credentials: strings.ReplaceAll(head+keys, "\n", "\r"), Want: "file"},
	{Name: "colons and quotes", Credentials: head + "aws_access_key_id: 'file'\naws_secret_access_key=\"secret\" ; old", Want: "file"},
	{Name: "upper case", Credentials: head + "AWS_ACCESS_KEY_ID = file\nAWS_SECRET_ACCESS_KEY = secret\n", Want: "file"},
	{Name: "secret with #", Credentials: head + "aws_access_key_id = file\naws_secret_access_key = a#b;c # comment\n", Secret: "a#b;c", Want: "file"},
	{Name: "secret with a final backslash", Credentials: head + "aws_secret_access_key = a\\\naws_access_key_id = file\n", Secret: `a\`, Want: "file"},
	{Name: "value of several lines", Config: head + "note = \"\"\"one\ntwo\"\"\"\n" + keys, Want: "file"},
	{Name: "indented", Config: "  [default]\n  region = north\n  aws_access_key_id = file\n\taws_secret_access_key = secret\n", Want: "file in north"},
	{Name: "nested region", Config: head + keys + "ec2 =\n  region = south\n  text\n", Want: "file"},
	{Name: "spaces in a header", Config: "[ profile  b ] # ours [b]\n" + keys, Variables: "AWS_PROFILE=b", Want: "file"},
	{Name: "repeated section", Config: "region = south\n" + head + others + "[profile b]\n" + head + "aws_access_key_id = file\n", Want: "file"},
	{Name: "config of 4 MiB", Config: head + keys + strings.Repeat(" ", 4<<20-len(head+keys)), Want: "file"},
}

var profiles = []Case{
	{Name: "old variables", Variables: "AWS_ACCESS_KEY=variable AWS_SECRET_KEY=secret AWS_SESSION_TOKEN=token AWS_DEFAULT_REGION=north", Want: "variable+token in north"},
	{Name: "half of the old variables", Config: head + keys, Variables: "AWS_ACCESS_KEY=variable", Want: "file"},
	{Name: "variables and a stale source_profile", Config: head + role + "source_profile = gone\nregion = north\n", Variables: inVariables, Warning: "gone"},
	{Name: "variables and a missing profile", Variables: inVariables + "AWS_PROFILE=gone", Warning: "no profile \"gone\""},
	{Name: "credentials over config", Config: head + others + "aws_session_token = token\n", Credentials: head + keys, Want: "file+token"},
	{Name: "profile default over default", Config: "[profile default]\n" + keys + head + others + "region = south\n", Want: "file"},
	{Name: "named profile", Config: head + others + "[b]\nregion = south\n[profile b]\nregion = north\n", Credentials: "[b]\n" + keys + "[profile b]\n" + others, Variables: "AWS_PROFILE=b", Want: "file in north"},
	{Name: "broken other profile", Config: head + keys + "[profile b]\nretry_mode = legacy\naws_access_key_id = half\n", Want: "file"},
	{Name: "missing AWS_DEFAULT_PROFILE", Config: head + keys, Variables: metadata + "AWS_DEFAULT_PROFILE=gone", Warning: "no profile \"gone\""},
	{Name: "AWS_DEFAULT_PROFILE without keys", Config: head + keys + "[profile b]\n", Variables: "AWS_DEFAULT_PROFILE=b", Warning: "found no complete"},
	{Name: "keys and credential_source", Config: head + "credential_source = Environment\n", Credentials: head + keys, Warning: "requires role_arn"},
	{Name: "keys and a process", Config: head + keys + process, Want: "file"},
	{Name: "named files", Files: map[string]string{"a": head + "region = north\n", "b": head + keys}, Config: "malformed\n", Variables: "HOME= AWS_CONFIG_FILE={home}/a AWS_SHARED_CREDENTIALS_FILE={home}/b", Want: "file in north"},
}

var servers = []Case{
	{Name: "endpoint_url", Config: head + keys + "endpoint_url = {http}/ ; ours\n", Variables: noEndpoint, Want: "file"},
	{Name: "services", Config: head + keys + "services = own\nendpoint_url = {https}\n[services own]\ns3 =\n  endpoint_url = {http}\n", Variables: noEndpoint, Want: "file"},
	{Name: "variable over services", Config: head + keys + "services = own\n[services own]\ns3 =\n  endpoint_url = {https}\n", Variables: noEndpoint + "AWS_ENDPOINT_URL={http}", Want: "file"},
	{Name: "endpoint in credentials", Credentials: head + keys + "endpoint_url = {http}\n", Variables: noEndpoint, Want: "file"},
	{Name: "endpoint in both files", Config: head + "endpoint_url = {http}\n", Credentials: head + keys + "endpoint_url = {https}\n", Variables: noEndpoint, Want: "file"},
	{Name: "services in credentials", Config: head + "endpoint_url = {http}\n[services own]\ns3 =\n  endpoint_url = {https}\n", Credentials: head + keys + "services = own\n", Variables: noEndpoint, Want: "file"},
	{Name: "ignored endpoint without a region", Config: head + keys + "ignore_configured_endpoint_urls = true\n", Warning: "neither an S3 endpoint nor a region"},
	{Name: "CA", Config: head + keys + "ca_bundle = {home}/ca.pem\n", Variables: secure, Want: "file over TLS"},
	{Name: "CA with a byte order mark", Files: map[string]string{"ca.pem": "\ufeff{ca}"}, Config: head + keys, Variables: secure + "AWS_CA_BUNDLE={home}/ca.pem", Want: "file over TLS"},
	{Name: "CA of nearly 4 MiB", Files: map[string]string{"ca.pem": "{ca}" + strings.Repeat(" ", 4<<20-4096)}, Config: head + keys, Variables: secure + "AWS_CA_BUNDLE={home}/ca.pem", Want: "file over TLS"},
	{Name: "CA with ; in its name", Files: map[string]string{"a;b": "{ca}"}, Config: head + keys + "ca_bundle = {home}/a;b\n", Variables: secure, Want: "file over TLS"},
	{Name: "CA in credentials", Credentials: head + keys + "ca_bundle = {home}/ca.pem\n", Variables: secure, Want: "file over TLS"},
	{Name: "CA for STS", Files: map[string]string{"ca.pem": "\ufeff{ca}"}, Variables: webToken + "AWS_ENDPOINT_URL_STS={https} AWS_CA_BUNDLE={home}/ca.pem", Want: "web.jwt"},
	{Name: "CA for a container", Variables: container + "AWS_CONTAINER_CREDENTIALS_FULL_URI={https}/container AWS_CA_BUNDLE={home}/ca.pem", Want: "container"},
}

var roles = []Case{
	{Name: "source_profile", Config: head + role + "source_profile = base\nexternal_id = x\nrole_session_name = y\nduration_seconds = 3600\n" + base, Variables: withSTS, Want: "role.other.x.y.3600"},
	{Name: "chain of roles", Config: head + role + "source_profile = b\n[profile b]\n" + role + "source_profile = c\n[profile c]\n" + process, Variables: withSTS, Want: "role.role.process"},
	{Name: "source with keys and a role", Config: head + role + "source_profile = base\n" + base + role + "source_profile = gone\n", Variables: withSTS, Want: "role.role.other"},
	{Name: "role from a web identity", Config: head + role + "web_identity_token_file = {home}/token\n", Variables: withSTS, Want: "role.jwt"},
	{Name: "role from an instance", Config: head + role + "credential_source = Ec2InstanceMetadata\n", Variables: withSTS + metadata, Want: "role.instance"},
	{Name: "role from a container", Config: head + role + "credential_source = EcsContainer\n", Variables: withSTS + container, Want: "role.container"},
	{Name: "STS in services", Config: head + role + "source_profile = base\nservices = own\n" + base + "[services own]\nsts =\n  endpoint_url = {http}\n", Want: "role.other"},
	{Name: "keys and a role without STS", Config: head + keys + role, Warning: "needs the STS endpoint"},
	{Name: "keys and a denied role", Config: head + keys + denied, Variables: withSTS, Warning: "AccessDenied"},
	{Name: "keys and mfa_serial", Config: head + keys + role + "mfa_serial = 1\n", Variables: withSTS, Warning: "mfa_serial"},
	{Name: "keys and a stale source_profile", Config: head + keys + role + "source_profile = gone\n", Variables: withSTS, Warning: "of profile gone"},
	{Name: "instance and a denied role", Config: head + denied, Variables: withSTS + metadata, Warning: "AccessDenied"},
}

var identities = []Case{
	{Name: "web identity", Variables: web + "AWS_ROLE_ARN=arn:aws:iam::123456789012:role/role", Want: "role.jwt"},
	{Name: "web identity without a role", Variables: webToken + "AWS_ENDPOINT_URL={http}", Want: "web.jwt"},
	{Name: "web identity without an expiry", Variables: web + "AWS_ROLE_ARN=arn:aws:iam::123456789012:role/lasting", Want: "lasting.jwt"},
	{Name: "web identity at the profile's endpoint", Config: head + "endpoint_url = {http}\n", Variables: webToken, Want: "web.jwt"},
	{Name: "STS with a path", Variables: webToken + "AWS_ENDPOINT_URL_STS={http}/exact", Want: "web.jwt"},
	{Name: "STS with a query", Variables: webToken + "AWS_ENDPOINT_URL_STS={http}/exact?tenant=1", Want: "web.jwt"},
	{Name: "STS with a final slash", Variables: webToken + "AWS_ENDPOINT_URL_STS={http}/slash/", Want: "web.jwt"},
	{Name: "web identity and FIPS", Variables: web + "AWS_USE_FIPS_ENDPOINT=true AWS_USE_DUALSTACK_ENDPOINT=true", Want: "web.jwt"},
	{Name: "web identity and keys", Config: head + keys, Variables: web, Want: "file", Warning: "AWS_WEB_IDENTITY_TOKEN_FILE is not used"},
	{Name: "web identity and a role", Config: head + role + "source_profile = base\n" + base, Variables: web, Want: "web.jwt"},
	{Name: "web identity and a missing profile", Variables: web + "AWS_PROFILE=gone", Warning: `no profile "gone"`},
	{Name: "web identity and half a key", Credentials: head + "aws_access_key_id = old\n", Variables: web, Warning: "partial credentials"},
	{Name: "web identity and a failing process", Config: head + "credential_process = false x\n", Variables: web, Warning: "exit status 1"},
	{Name: "web identity and no SSO token", Config: head + sso + session, Variables: web, Warning: "aws sso login"},
	{Name: "instance", Variables: "AWS_EC2_METADATA_DISABLED=False", Want: "instance"},
	{Name: "instance and a missing profile", Variables: metadata + "AWS_PROFILE=gone", Warning: `no profile "gone"`},
	{Name: "instance and half a key", Credentials: head + "aws_access_key_id = old\n", Variables: metadata, Warning: "partial credentials"},
	{Name: "instance and a failing process", Config: head + "credential_process = false x\n", Variables: metadata, Warning: "exit status 1"},
	{Name: "container with a token", Variables: container + "AWS_CONTAINER_AUTHORIZATION_TOKEN=text", Want: "container.text"},
	{Name: "container with a token file", Variables: container + "AWS_CONTAINER_AUTHORIZATION_TOKEN=text AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE={home}/token", Want: "container.jwt"},
}

var processes = []Case{
	{Name: "process", Credentials: head + process, Want: "process"},
	{Name: "process without Version", Config: head + process, Files: map[string]string{"output": output(`"SessionToken": "token"`)}, Warning: "\"Version\": 1"},
	{Name: "process with expired keys", Config: head + process, Files: map[string]string{"output": output(`"Version": 1, "Expiration": "2001-01-01T00:00:00Z"`)}, Want: "process"},
	{Name: "process for a shell", Config: head + "credential_process = cat \"$HOME/output\" | cat\n", Want: "process"},
	{Name: "process with a substitution", Config: head + "credential_process = `echo cat` {home}/output\n", Want: "process"},
	{Name: "process and no login token", Config: head + process + "login_session = me\n", Warning: "login_session"},
}

var loginToken = map[string]string{fmt.Sprintf(".aws/login/cache/%x.json", sha256.Sum256([]byte("me"))): `{"clientId": "c", "dpopKey": "k", "refreshToken": "r",
	"accessToken": {"accessKeyId": "login", "secretAccessKey": "secret", "sessionToken": "token", "accountId": "1", "expiresAt": "` + never + `"}}`}

var sessions = []Case{
	{Name: "SSO session", Config: head + sso + session, Files: ssoToken("work", `"expiresAt": "`+never+`"`), Want: "sso.token"},
	{Name: "SSO without a session", Config: head + sso + "sso_region = us-east-1\nsso_start_url = start#/\n", Files: ssoToken("start#/", `"expiresAt": "`+never+`"`), Want: "sso.token"},
	{Name: "expired SSO token", Config: head + sso + session, Files: ssoToken("work", `"expiresAt": "2001-01-01T00:00:00Z", "clientId": "c", "clientSecret": "s", "refreshToken": "r"`), Want: "sso.renewed"},
	{Name: "login_session", Config: head + "login_session = me\n", Files: loginToken, Want: "login+token"},
}

const (
	otherDefault = "AWS_DEFAULT_PROFILE=b "
	failing      = "credential_process = false x\n"
)

// failingSources has the cases in which the first source fails, and the settings also name a second identity.
var failingSources = []Case{
	{Name: "AWS_DEFAULT_PROFILE with a failing process", Config: head + keys + "[profile b]\n" + failing, Variables: otherDefault, Warning: "exit status 1"},
	{Name: "AWS_DEFAULT_PROFILE and an instance", Config: head + keys + "[profile b]\n" + failing, Variables: otherDefault + metadata, Warning: "exit status 1"},
	{Name: "AWS_DEFAULT_PROFILE with a denied role", Config: head + keys + "[profile b]\n" + others + denied, Variables: otherDefault + withSTS, Warning: "AccessDenied"},
	{Name: "AWS_DEFAULT_PROFILE with another server", Config: head + keys + "endpoint_url = {http}\n[profile b]\nendpoint_url = {https}\nregion = south\n" + failing, Variables: otherDefault + noEndpoint, Warning: "exit status 1"},
	{Name: "AWS_DEFAULT_PROFILE and a default role", Config: head + keys + role + "[profile b]\n", Variables: otherDefault + withSTS, Warning: "found no complete"},
	{Name: "AWS_DEFAULT_PROFILE and no default", Config: "[profile b]\n" + others + denied, Variables: otherDefault + withSTS, Warning: "AccessDenied"},
}

var precedence = []Case{
	{Name: "keys and a role", Config: head + keys + role, Variables: withSTS, Want: "role.file"},
	{Name: "own source_profile", Config: head + keys + role + "source_profile = default\n", Variables: withSTS, Want: "role.file"},
	{Name: "web identity, keys and source_profile", Config: head + keys + role + "source_profile = base\n" + base, Variables: web, Want: "web.jwt"},
	{Name: "AWS_DEFAULT_PROFILE", Config: head + keys + base, Variables: "AWS_DEFAULT_PROFILE=base", Want: "other"},
	{Name: "region in credentials", Config: head + "region = north\n", Credentials: head + keys + "region = south\n", Want: "file in south"},
	{Name: "# in a key", Config: head + keys + "aws_session_token = a#b\n", Want: "file+a#b"},
	{Name: "process and login_session", Config: head + process + "login_session = me\n", Files: loginToken, Want: "login+token"},
	{Name: "container and the instance's endpoint", Variables: container + "AWS_EC2_METADATA_SERVICE_ENDPOINT={http}/latest/meta-data/iam/security-credentials/role", Want: "container"},
}

var refused = []Case{
	{Name: "no credentials", Warning: "found no complete S3 credentials"},
	{Name: "half of the variables", Config: head + keys, Variables: "AWS_ACCESS_KEY_ID=variable", Warning: "set both variables, or neither"},
	{Name: "missing profile", Config: head + keys, Variables: "AWS_PROFILE=gone", Warning: `no profile "gone"`},
	{Name: "config above 4 MiB", Config: head + keys + strings.Repeat(" ", 4<<20), Warning: "4 MiB"},
	{Name: "process without a secret", Config: head + process, Files: map[string]string{"output": `{"Version": 1, "AccessKeyId": "process"}`}, Warning: "AccessKeyId and SecretAccessKey"},
	{Name: "process with another form of time", Config: head + process, Files: map[string]string{"output": output(`"Version": 1, "Expiration": "2999-01-01 00:00"`)}, Warning: "Expiration in RFC 3339"},
	{Name: "wrong secret", Config: head + keys, Secret: "another", Warning: "rejects the credentials"},
	{Name: "denied role", Config: head + denied + "source_profile = base\n" + base, Variables: withSTS, Warning: "AccessDenied"},
	{Name: "cycle of profiles", Config: head + role + "source_profile = b\n[profile b]\n" + role + "source_profile = default\n", Variables: withSTS, Warning: "failed to load assume role"},
	{Name: "web identity without STS", Variables: webToken, Warning: "AWS_ENDPOINT_URL_STS"},
	{Name: "untrusted store", Config: head + keys, Variables: secure, Warning: "AWS_CA_BUNDLE"},
}
