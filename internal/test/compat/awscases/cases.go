package awscases

import (
	"cmp"
	"crypto/sha1"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
)

// Case is what a user has set up. An outcome is as Trial.Outcome has it, so it is empty for a failure.
type Case struct {
	Name                string
	Config, Credentials string            // the files in ~/.aws
	Variables           string            // separated by spaces
	Files               map[string]string // by their paths below HOME
	Secret              string            // that the store expects, if it is not "secret"

	V4, V5  string // the outcomes of the releases
	Warning string // a part of one that this build gives, or of its error. If this is empty, it gives none.
}

// NotTried is the outcome of v0.4 for an SSO session, for which it cannot be kept from asking AWS.
const NotTried = "not tried"

// Want returns the outcome of this build.
func (c Case) Want() string { return cmp.Or(c.V5, c.V4) }

// All returns the cases, each with a name of its own.
func All() []Case {
	return slices.Concat(unusedSettings(), syntax, profiles, servers, roles, identities, processes, sessions, fallbacks, differences, refused)
}

const (
	inVariables = "AWS_ACCESS_KEY_ID=variable AWS_SECRET_ACCESS_KEY=secret "
	withSTS     = "AWS_ENDPOINT_URL_STS={http} "
	webToken    = "AWS_WEB_IDENTITY_TOKEN_FILE={home}/token "
	web         = webToken + withSTS
	metadata    = "AWS_EC2_METADATA_DISABLED=false "
	container   = metadata + "AWS_EC2_METADATA_SERVICE_ENDPOINT= AWS_CONTAINER_CREDENTIALS_FULL_URI={http}/container " // which no release leaves for an instance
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

// unusedSettings has an invalid value for each setting that AWS's SDK checks, and that has no effect here.
func unusedSettings() (cases []Case) {
	for _, name := range strings.Fields(`RETRY_MODE MAX_ATTEMPTS DEFAULTS_MODE DISABLE_REQUEST_COMPRESSION REQUEST_MIN_COMPRESSION_SIZE_BYTES
		DISABLE_CLOCK_SKEW_CORRECTION ACCOUNT_ID_ENDPOINT_MODE REQUEST_CHECKSUM_CALCULATION RESPONSE_CHECKSUM_VALIDATION EC2_METADATA_SERVICE_ENDPOINT_MODE`) {
		cases = append(cases, Case{Name: strings.ToLower(name), Config: head + keys + strings.ToLower(name) + " = legacy?\n", V4: "file"},
			Case{Name: "AWS_" + name, Variables: inVariables + "AWS_" + name + "=legacy?", V4: "variable"})
	}
	for _, name := range strings.Fields(`ENABLE_ENDPOINT_DISCOVERY S3_USE_ARN_REGION EC2_METADATA_V1_DISABLED S3_DISABLE_MULTIREGION_ACCESS_POINTS
		S3_DISABLE_EXPRESS_SESSION_AUTH RESTRICT_FILE_PERMISSIONS`) {
		cases = append(cases, Case{Name: "AWS_" + name, Variables: inVariables + "AWS_" + name + "=1", V4: "variable"})
	}
	for _, name := range strings.Fields(`AWS_USE_FIPS_ENDPOINT AWS_USE_DUALSTACK_ENDPOINT AWS_IGNORE_CONFIGURED_ENDPOINT_URLS`) {
		cases = append(cases, Case{Name: name, Variables: inVariables + name + "=1", V4: "variable", Warning: name + " is ignored"})
	}
	return append(cases, Case{Name: "legacy retries", Config: head + keys + "retry_mode = legacy\n", Variables: "AWS_RETRY_MODE=legacy", V4: "file"},
		Case{Name: "empty max_attempts", Config: head + keys + "max_attempts =\n", V4: "file"},
		Case{Name: "unknown addressing_style", Config: head + keys + "s3 =\n  addressing_style = host\n", V4: "file", Warning: "addressing_style is ignored"},
		Case{Name: "comment after addressing_style", Config: head + keys + "s3 =\n  addressing_style = path # ours\n", V4: "file"},
		Case{Name: "other S3 setting", Config: head + keys + "s3 =\n  max_bandwidth = 1MB/s\n", V4: "file", V5: "file", Warning: "max_bandwidth"})
}

var syntax = []Case{
	{Name: "plain", Credentials: head + keys + "aws_session_token = token\n", V4: "file+token", V5: "file+token"},
	{Name: "byte order mark and CRLF", Config: "\ufeff[default]\r\nregion = north\r\n", Credentials: "\ufeff" + strings.ReplaceAll(head+keys, "\n", "\r\n"), V4: "file in north", V5: "file in north"},
	{Name: "UTF-16", Credentials: "\xff\xfe" + strings.Join(strings.Split(head+keys, ""), "\x00") + "\x00", V5: "file"},
	{Name: "colons and quotes", Credentials: head + "aws_access_key_id: 'file'\naws_secret_access_key=\"secret\" ; old", V4: "file", V5: "file"},
	{Name: "upper case", Credentials: head + "AWS_ACCESS_KEY_ID = file\nAWS_SECRET_ACCESS_KEY = secret\n", V5: "file"},
	{Name: "quoted names", Credentials: head + "\"aws_access_key_id\" = file\n`aws_secret_access_key` = secret\n", V4: "file"},
	{Name: "secret with #", Credentials: head + "aws_access_key_id = file\naws_secret_access_key = a#b;c # comment\n", Secret: "a#b;c", V5: "file"},
	{Name: "secret in backticks", Credentials: head + "aws_access_key_id = file\naws_secret_access_key = `a #b`\n", Secret: "a #b", V4: "file"},
	{Name: "secret in triple quotes", Credentials: head + "aws_access_key_id = file\naws_secret_access_key = \"\"\"a;b\"\"\" # c\n", Secret: "a;b", V4: "file"},
	{Name: "secret with a final backslash", Credentials: head + "aws_secret_access_key = a\\\naws_access_key_id = file\n", Secret: `a\`, V5: "file"},
	{Name: "continued line", Credentials: head + "aws_access_key_id = file\naws_secret_access_key = sec\\\n  ret\n", V4: "file"},
	{Name: "value of several lines", Config: head + "note = \"\"\"one\ntwo\"\"\"\n" + keys, V4: "file", V5: "file"},
	{Name: "reference", Credentials: head + "word = sec\naws_access_key_id = file\naws_secret_access_key = %(word)s%(none)s\n", Secret: "sec%(none)s", V4: "file"},
	{Name: "comment without a space", Config: head + keys + "region = north;ours\n", V4: "file in north"},
	{Name: "indented", Config: "  [default]\n  region = north\n  aws_access_key_id = file\n\taws_secret_access_key = secret\n", V4: "file in north", V5: "file in north"},
	{Name: "indented after an empty value", Credentials: head + "  aws_session_token =\n  aws_access_key_id = file\n  aws_secret_access_key = secret\n", V4: "file"},
	{Name: "nested region", Config: head + keys + "ec2 =\n  region = south\n  text\n", V5: "file"},
	{Name: "spaces in a header", Config: "[ profile  b ] # ours [b]\n" + keys, Variables: "AWS_PROFILE=b", V5: "file"},
	{Name: "# in a header", Config: "[profile a#b] ours\n" + keys, Variables: "AWS_PROFILE=a#b", V4: "file"},
	{Name: "repeated section", Config: "region = south\n" + head + others + "[profile b]\n" + head + "aws_access_key_id = file\n", V4: "file", V5: "file"},
	{Name: "config of 4 MiB", Config: head + keys + strings.Repeat(" ", 4<<20-len(head+keys)), V4: "file", V5: "file"},
}

var profiles = []Case{
	{Name: "old variables", Variables: "AWS_ACCESS_KEY=variable AWS_SECRET_KEY=secret AWS_SESSION_TOKEN=token AWS_DEFAULT_REGION=north", V4: "variable+token in north", V5: "variable+token in north"},
	{Name: "half of the old variables", Config: head + keys, Variables: "AWS_ACCESS_KEY=variable", V4: "file", V5: "file"},
	{Name: "variables and a stale source_profile", Config: head + role + "source_profile = gone\nregion = north\n", Variables: inVariables, V4: "variable in north", Warning: "role_arn is not used"},
	{Name: "variables and half a key", Credentials: head + "aws_access_key_id = old\n", Variables: inVariables, V4: "variable"},
	{Name: "variables and a stale sso_session", Config: head + "sso_session = gone\n", Variables: inVariables, V4: "variable"},
	{Name: "variables and two sources", Config: head + process + "credential_source = Environment\n", Variables: inVariables, V4: "variable"},
	{Name: "variables and malformed credentials", Credentials: "malformed\n", Variables: inVariables, V4: "variable", V5: "variable"},
	{Name: "variables and a missing profile", Variables: inVariables + "AWS_PROFILE=gone", V4: "variable", V5: "variable", Warning: `no profile "gone"`},
	{Name: "credentials over config", Config: head + others + "aws_session_token = token\n", Credentials: head + keys, V4: "file+token", V5: "file+token"},
	{Name: "half a key over config", Config: head + keys, Credentials: head + "aws_access_key_id = old\naws_session_token = old\n", V4: "file"},
	{Name: "profile default over default", Config: "[profile default]\n" + keys + head + others + "region = south\n", V4: "file", V5: "file"},
	{Name: "named profile", Config: head + others + "[b]\nregion = south\n[profile b]\nregion = north\n", Credentials: "[b]\n" + keys + "[profile b]\n" + others, Variables: "AWS_PROFILE=b", V4: "file in north", V5: "file in north"},
	{Name: "parent profile", Credentials: "[a]\n" + keys + "[a.b]\n", Variables: "AWS_PROFILE=a.b", V4: "file"},
	{Name: "broken other profile", Config: head + keys + "[profile b]\nretry_mode = legacy\naws_access_key_id = half\n", V4: "file", V5: "file"},
	{Name: "missing AWS_DEFAULT_PROFILE", Config: head + keys, Variables: metadata + "AWS_DEFAULT_PROFILE=gone", V4: "file", Warning: "AWS_DEFAULT_PROFILE is ignored"},
	{Name: "AWS_DEFAULT_PROFILE without keys", Config: head + keys + "[profile b]\n", Variables: "AWS_DEFAULT_PROFILE=b", V4: "file", Warning: "AWS_DEFAULT_PROFILE is ignored"},
	{Name: "keys and credential_source", Config: head + "credential_source = Environment\n", Credentials: head + keys, V4: "file"},
	{Name: "keys and source_profile", Config: head + keys + "source_profile = base\n" + base, V4: "file"},
	{Name: "keys and web_identity_token_file", Config: head + keys + "web_identity_token_file = gone\n", V4: "file"},
	{Name: "keys and a stale sso_session", Config: head + keys + sso + "sso_session = gone\n", V4: "file"},
	{Name: "keys and a process", Config: head + keys + process, V4: "file", V5: "file"},
	{Name: "named files", Files: map[string]string{"a": head + "region = north\n", "b": head + keys}, Config: "malformed\n", Variables: "HOME= AWS_CONFIG_FILE={home}/a AWS_SHARED_CREDENTIALS_FILE={home}/b", V4: "file in north", V5: "file in north"},
}

var servers = []Case{
	{Name: "endpoint_url", Config: head + keys + "endpoint_url = {http}/;ours\n", Variables: noEndpoint, V4: "file"},
	{Name: "services", Config: head + keys + "services = own\nendpoint_url = {https}\n[services own]\ns3 =\n  endpoint_url = {http}\n", Variables: noEndpoint, V4: "file", V5: "file"},
	{Name: "variable over services", Config: head + keys + "services = own\n[services own]\ns3 =\n  endpoint_url = {https}\n", Variables: noEndpoint + "AWS_ENDPOINT_URL={http}", V4: "file", V5: "file"},
	{Name: "endpoint in credentials", Credentials: head + keys + "endpoint_url = {http}\n", Variables: noEndpoint, V5: "file"},
	{Name: "endpoint in both files", Config: head + "endpoint_url = {http}\n", Credentials: head + keys + "endpoint_url = {https}\n", Variables: noEndpoint, V4: "file", V5: "file"},
	{Name: "services in credentials", Config: head + "endpoint_url = {http}\n[services own]\ns3 =\n  endpoint_url = {https}\n", Credentials: head + keys + "services = own\n", Variables: noEndpoint, V4: "file", V5: "file"},
	{Name: "ignored endpoint without a region", Config: head + keys + "ignore_configured_endpoint_urls = true\n", V4: "file", Warning: "no effect without a region"},
	{Name: "CA", Config: head + keys + "ca_bundle = {home}/ca.pem\n", Variables: secure, V4: "file over TLS", V5: "file over TLS"},
	{Name: "CA with a byte order mark", Files: map[string]string{"ca.pem": "\ufeff{ca}"}, Config: head + keys, Variables: secure + "AWS_CA_BUNDLE={home}/ca.pem", V4: "file over TLS"},
	{Name: "CA of nearly 4 MiB", Files: map[string]string{"ca.pem": "{ca}" + strings.Repeat(" ", 4<<20-4096)}, Config: head + keys, Variables: secure + "AWS_CA_BUNDLE={home}/ca.pem", V4: "file over TLS", V5: "file over TLS"},
	{Name: "CA before a comment", Config: head + keys + "ca_bundle = {home}/ca.pem;ours\n", Variables: secure, V4: "file over TLS"},
	{Name: "CA with ; in its name", Files: map[string]string{"a;b": "{ca}"}, Config: head + keys + "ca_bundle = {home}/a;b\n", Variables: secure, V5: "file over TLS"},
	{Name: "CA in credentials", Credentials: head + keys + "ca_bundle = {home}/ca.pem\n", Variables: secure, V5: "file over TLS"},
	{Name: "stale CA in credentials", Config: head + "ca_bundle = {home}/ca.pem\n", Credentials: head + keys + "ca_bundle = {home}/gone\n", Variables: secure, V4: "file over TLS", Warning: "does not exist"},
	{Name: "CA for STS", Files: map[string]string{"ca.pem": "\ufeff{ca}"}, Variables: webToken + "AWS_ENDPOINT_URL_STS={https} AWS_CA_BUNDLE={home}/ca.pem", V4: "web.jwt"},
	{Name: "CA for a container", Variables: container + "AWS_CONTAINER_CREDENTIALS_FULL_URI={https}/container AWS_CA_BUNDLE={home}/ca.pem", V4: "container"},
}

var roles = []Case{
	{Name: "source_profile", Config: head + role + "source_profile = base\nexternal_id = x\nrole_session_name = y\nduration_seconds = 3600\n" + base, Variables: withSTS, V5: "role.other.x.y.3600"},
	{Name: "chain of roles", Config: head + role + "source_profile = b\n[profile b]\n" + role + "source_profile = c\n[profile c]\n" + process, Variables: withSTS, V5: "role.role.process"},
	{Name: "source with keys and a role", Config: head + role + "source_profile = base\n" + base + role + "source_profile = gone\n", Variables: withSTS, V5: "role.role.other"},
	{Name: "role from a web identity", Config: head + role + "web_identity_token_file = {home}/token\n", Variables: withSTS, V5: "role.jwt"},
	{Name: "role from an instance", Config: head + role + "credential_source = Ec2InstanceMetadata\n", Variables: withSTS + metadata, V4: "instance", V5: "role.instance"},
	{Name: "role from a container", Config: head + role + "credential_source = EcsContainer\n", Variables: withSTS + container, V4: "container", V5: "role.container"},
	{Name: "STS in services", Config: head + role + "source_profile = base\nservices = own\n" + base + "[services own]\nsts =\n  endpoint_url = {http}\n", V5: "role.other"},
	{Name: "keys and a role without STS", Config: head + keys + role, V4: "file", Warning: "needs the STS endpoint"},
	{Name: "keys and a denied role", Config: head + keys + denied, Variables: withSTS, V4: "file", Warning: "AccessDenied"},
	{Name: "keys and mfa_serial", Config: head + keys + role + "mfa_serial = 1\n", Variables: withSTS, V4: "file", Warning: "mfa_serial"},
	{Name: "keys and a stale source_profile", Config: head + keys + role + "source_profile = gone\n", Variables: withSTS, V4: "file", Warning: `"gone" does not exist`},
	{Name: "instance and a denied role", Config: head + denied, Variables: withSTS + metadata, V4: "instance", Warning: "AccessDenied"},
}

var identities = []Case{
	{Name: "web identity", Variables: web + "AWS_ROLE_ARN=arn:aws:iam::123456789012:role/role", V4: "role.jwt", V5: "role.jwt"},
	{Name: "web identity without a role", Variables: webToken + "AWS_ENDPOINT_URL={http}", V4: "web.jwt", V5: "web.jwt"},
	{Name: "web identity without an expiry", Variables: web + "AWS_ROLE_ARN=arn:aws:iam::123456789012:role/lasting", V4: "lasting.jwt", V5: "lasting.jwt"},
	{Name: "web identity at the profile's endpoint", Config: head + "endpoint_url = {http}\n", Variables: webToken, V5: "web.jwt"},
	{Name: "STS with a path", Variables: webToken + "AWS_ENDPOINT_URL_STS={http}/exact", V4: "web.jwt", V5: "web.jwt"},
	{Name: "STS with a query", Variables: webToken + "AWS_ENDPOINT_URL_STS={http}/exact?tenant=1", V4: "web.jwt", V5: "web.jwt"},
	{Name: "STS with a final slash", Variables: webToken + "AWS_ENDPOINT_URL_STS={http}/slash/", V4: "web.jwt", V5: "web.jwt"},
	{Name: "web identity and FIPS", Variables: web + "AWS_USE_FIPS_ENDPOINT=true AWS_USE_DUALSTACK_ENDPOINT=true", V4: "web.jwt"},
	{Name: "web identity and keys", Config: head + keys, Variables: web, V4: "file", V5: "file", Warning: "AWS_WEB_IDENTITY_TOKEN_FILE is not used"},
	{Name: "web identity and a role", Config: head + role + "source_profile = base\n" + base, Variables: web, V4: "web.jwt", V5: "web.jwt"},
	{Name: "web identity and a missing profile", Variables: web + "AWS_PROFILE=gone", V4: "web.jwt", Warning: `no profile "gone"`},
	{Name: "web identity and half a key", Credentials: head + "aws_access_key_id = old\n", Variables: web, V4: "web.jwt"},
	{Name: "web identity and malformed credentials", Config: head + keys, Credentials: "malformed\n", Variables: web, V4: "web.jwt", Warning: "malformed"},
	{Name: "web identity and a failing process", Config: head + "credential_process = false x\n", Variables: web, V4: "web.jwt", Warning: "exit status 1"},
	{Name: "web identity and no SSO token", Config: head + sso + session, Variables: web, V4: "web.jwt", Warning: "aws sso login"},
	{Name: "instance", Variables: "AWS_EC2_METADATA_DISABLED=False", V4: "instance", V5: "instance"},
	{Name: "instance and an unknown mode", Variables: metadata + "AWS_EC2_METADATA_SERVICE_ENDPOINT_MODE=both", V4: "instance", Warning: "endpoint_mode is ignored"},
	{Name: "instance and a missing profile", Variables: metadata + "AWS_PROFILE=gone", V4: "instance", Warning: `no profile "gone"`},
	{Name: "instance and half a key", Credentials: head + "aws_access_key_id = old\n", Variables: metadata, V4: "instance", Warning: "only one of"},
	{Name: "instance and a failing process", Config: head + "credential_process = false x\n", Variables: metadata, V4: "instance", Warning: "exit status 1"},
	{Name: "instance and a part of SSO", Config: head + "sso_region = us-east-1\n", Variables: metadata, V4: "instance"},
	{Name: "container with a token", Variables: container + "AWS_CONTAINER_AUTHORIZATION_TOKEN=text", V4: "container.text", V5: "container.text"},
	{Name: "container with a token file", Variables: container + "AWS_CONTAINER_AUTHORIZATION_TOKEN=text AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE={home}/token", V4: "container.jwt", V5: "container.jwt"},
}

var processes = []Case{
	{Name: "process", Credentials: head + process, V4: "process", V5: "process"},
	{Name: "process without Version", Config: head + process, Files: map[string]string{"output": output(`"SessionToken": "token"`)}, V4: "process+token"},
	{Name: "process with expired keys", Config: head + process, Files: map[string]string{"output": output(`"Version": 1, "Expiration": "2001-01-01T00:00:00Z"`)}, V4: "process", V5: "process"},
	{Name: "process for a shell", Config: head + "credential_process = cat \"$HOME/output\" | cat\n", V5: "process"},
	{Name: "process with a substitution", Config: head + "credential_process = `echo cat` {home}/output\n", V5: "process"},
	{Name: "process for no shell", Config: head + "credential_process = cat {home}/a$b\n", Files: map[string]string{"a$b": output(`"Version": 1`)}, V4: "process"},
	{Name: "process before a comment", Config: head + "credential_process = cat {home}/output;false\n", V4: "process"},
	{Name: "process on two lines", Config: head + "credential_process = cat \\\n  {home}/output\n", V4: "process"},
	{Name: "process and credential_source", Config: head + process + "credential_source = Environment\n", V4: "process"},
	{Name: "process and no login token", Config: head + process + "login_session = me\n", V4: "process", Warning: "login_session"},
}

var loginToken = map[string]string{fmt.Sprintf(".aws/login/cache/%x.json", sha256.Sum256([]byte("me"))): `{"clientId": "c", "dpopKey": "k", "refreshToken": "r",
	"accessToken": {"accessKeyId": "login", "secretAccessKey": "secret", "sessionToken": "token", "accountId": "1", "expiresAt": "` + never + `"}}`}

var sessions = []Case{
	{Name: "SSO session", Config: head + sso + session, Files: ssoToken("work", `"expiresAt": "`+never+`"`), V4: NotTried, V5: "sso.token"},
	{Name: "SSO without a session", Config: head + sso + "sso_region = us-east-1\nsso_start_url = start#/\n", Files: ssoToken("start#/", `"expiresAt": "`+never+`"`), V4: NotTried, V5: "sso.token"},
	{Name: "expired SSO token", Config: head + sso + session, Files: ssoToken("work", `"expiresAt": "2001-01-01T00:00:00Z", "clientId": "c", "clientSecret": "s", "refreshToken": "r"`), V5: "sso.renewed"},
	{Name: "login_session", Config: head + "login_session = me\n", Files: loginToken, V5: "login+token"},
}

const (
	otherDefault = "AWS_DEFAULT_PROFILE=b "
	failing      = "credential_process = false x\n"
	ignored      = "AWS_DEFAULT_PROFILE is ignored"
)

// fallbacks has the cases in which the source of v0.5 fails, and the settings also name an account that v0.4 does not use.
var fallbacks = []Case{
	{Name: "AWS_DEFAULT_PROFILE with a failing process", Config: head + keys + "[profile b]\n" + failing, Variables: otherDefault, V4: "file", Warning: ignored},
	{Name: "AWS_DEFAULT_PROFILE and an instance", Config: head + keys + "[profile b]\n" + failing, Variables: otherDefault + metadata, V4: "file", Warning: ignored},
	{Name: "AWS_DEFAULT_PROFILE with a denied role", Config: head + keys + "[profile b]\n" + others + denied, Variables: otherDefault + withSTS, V4: "file", Warning: ignored},
	{Name: "AWS_DEFAULT_PROFILE with another server", Config: head + keys + "endpoint_url = {http}\n[profile b]\nendpoint_url = {https}\nregion = south\n" + failing,
		Variables: otherDefault + noEndpoint, V4: "file", Warning: ignored},
	{Name: "AWS_DEFAULT_PROFILE and a default role", Config: head + keys + role + "[profile b]\n", Variables: otherDefault + withSTS, V4: "file", Warning: ignored},
	{Name: "AWS_DEFAULT_PROFILE with a parent", Credentials: head + keys + "[a]\n" + others + "[a.b]\n", Variables: "AWS_DEFAULT_PROFILE=a.b", V4: "file", Warning: ignored},
	{Name: "AWS_DEFAULT_PROFILE and no default", Config: "[profile b]\n" + others + denied, Variables: otherDefault + withSTS, Warning: "AccessDenied"},
	{Name: "parent profile and a failing process", Credentials: "[a]\n" + keys + "[a.b]\n" + failing, Variables: metadata + "AWS_PROFILE=a.b", V4: "file", Warning: "exit status 1"},
	{Name: "parent profile and a denied role", Credentials: "[a]\n" + keys + "[a.b]\n" + denied, Variables: metadata + withSTS + "AWS_PROFILE=a.b", V4: "file", Warning: "AccessDenied"},
}

// differences has the cases in which both releases work, but not alike. The release notes list them.
var differences = []Case{
	{Name: "keys and a role", Config: head + keys + role, Variables: withSTS, V4: "file", V5: "role.file"},
	{Name: "own source_profile", Config: head + keys + role + "source_profile = default\n", Variables: withSTS, V4: "file", V5: "role.file"},
	{Name: "web identity, keys and source_profile", Config: head + keys + role + "source_profile = base\n" + base, Variables: web, V4: "file", V5: "web.jwt"},
	{Name: "AWS_DEFAULT_PROFILE", Config: head + keys + base, Variables: "AWS_DEFAULT_PROFILE=base", V4: "file", V5: "other"},
	{Name: "region in credentials", Config: head + "region = north\n", Credentials: head + keys + "region = south\n", V4: "file in north", V5: "file in south"},
	{Name: "# in a key", Config: head + keys + "aws_session_token = a#b\n", V4: "file+a", V5: "file+a#b"},
	{Name: "process and login_session", Config: head + process + "login_session = me\n", Files: loginToken, V4: "process", V5: "login+token"},
	{Name: "container and the instance's endpoint", Variables: container + "AWS_EC2_METADATA_SERVICE_ENDPOINT={http}/latest/meta-data/iam/security-credentials/role", V4: "instance", V5: "container"},
}

var refused = []Case{
	{Name: "no credentials", Warning: "found no complete S3 credentials"},
	{Name: "half of the variables", Config: head + keys, Variables: "AWS_ACCESS_KEY_ID=variable", Warning: "set both variables, or neither"},
	{Name: "missing profile", Config: head + keys, Variables: "AWS_PROFILE=gone", Warning: `no profile "gone"`},
	{Name: "malformed config", Config: head + keys + "secret\n", Warning: "(line 4)"},
	{Name: "config above 4 MiB", Config: head + keys + strings.Repeat(" ", 4<<20), Warning: "4 MiB"},
	{Name: "process without a secret", Config: head + process, Files: map[string]string{"output": `{"Version": 1, "AccessKeyId": "process"}`}, Warning: "lacks AccessKeyId or SecretAccessKey"},
	{Name: "process with another form of time", Config: head + process, Files: map[string]string{"output": output(`"Version": 1, "Expiration": "2999-01-01 00:00"`)}, Warning: "its Expiration"},
	{Name: "wrong secret", Config: head + keys, Secret: "another", Warning: "rejects the credentials"},
	{Name: "denied role", Config: head + denied + "source_profile = base\n" + base, Variables: withSTS, Warning: "AccessDenied"},
	{Name: "cycle of profiles", Config: head + role + "source_profile = b\n[profile b]\n" + role + "source_profile = default\n", Variables: withSTS, Warning: "has no credentials"},
	{Name: "web identity without STS", Variables: webToken, Warning: "AWS_ENDPOINT_URL_STS"},
	{Name: "untrusted store", Config: head + keys, Variables: secure, Warning: "AWS_CA_BUNDLE"},
}
