package s3

import (
	"cmp"
	"errors"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"strings"

	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/s3utils"
	"gopkg.in/ini.v1"

	"github.com/tagma-db/tagma/internal/base/input"
)

const maxConfigFile = 4 << 20 // bytes

// parseURL returns a prefix that is empty or ends in a slash. Like AWS's tools, it decodes no
// escapes. No error repeats the text, which may have a password.
func parseURL(text string) (name, prefix string, _ error) {
	const next = "write s3://BUCKET/PREFIX, with the server in AWS_ENDPOINT_URL and the credentials in AWS's variables or files"
	scheme, rest, _ := strings.Cut(text, "://")
	name, prefix, _ = strings.Cut(strings.TrimRight(rest, "/"), "/")
	switch {
	case !strings.EqualFold(scheme, "s3"):
		return "", "", inaccessible(next, "the URL does not start with s3://")
	case s3utils.CheckValidBucketName(name) != nil || strings.Contains(name, ":"):
		return "", "", inaccessible(next, "the URL does not have a valid bucket name")
	case prefix == "":
		return name, "", nil
	case !fs.ValidPath(prefix) || prefix == "." || strings.Contains(prefix, "?") || len(prefix) > 900:
		return "", "", inaccessible(next, `the URL's prefix has a "?", an empty element, "." or "..", or more than 900 bytes`)
	}
	return name, prefix + "/", nil
}

// config is what AWS's variables and configuration file say about the server.
type config struct {
	endpoint *url.URL
	region   string
	sts      string // exchanges a web identity for credentials; empty: AWS
	caBundle string
}

func readConfig() (c config, _ error) {
	profile, err := readProfile()
	if err != nil {
		return c, err
	}
	c.region = cmp.Or(os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION"), profile["region"])
	c.caBundle = cmp.Or(os.Getenv("AWS_CA_BUNDLE"), profile["ca_bundle"])
	endpoint := cmp.Or(os.Getenv("AWS_ENDPOINT_URL_S3"), os.Getenv("AWS_ENDPOINT_URL"), profile["endpoint_url"])
	switch {
	case endpoint != "":
	case c.region == "": // a forgotten variable or a misspelt profile must not select AWS
		return c, inaccessible("set AWS_ENDPOINT_URL, or AWS_REGION for AWS itself, or check AWS_PROFILE", "neither an S3 endpoint nor a region is configured")
	case strings.HasPrefix(c.region, "cn-"):
		endpoint = "https://s3." + c.region + ".amazonaws.com.cn"
	default:
		endpoint = "https://s3.amazonaws.com" // the library chooses the region's host
	}
	u, err := url.Parse(strings.TrimRight(strings.TrimSpace(endpoint), "/"))
	if err != nil || u.Scheme != "https" && u.Scheme != "http" || u.Host == "" || u.User != nil || u.Path+u.RawQuery != "" {
		return c, inaccessible("correct AWS_ENDPOINT_URL, or the profile's endpoint_url", "the S3 endpoint does not have the form https://HOST[:PORT] or http://HOST[:PORT]")
	}
	c.sts = cmp.Or(os.Getenv("AWS_ENDPOINT_URL_STS"), os.Getenv("AWS_ENDPOINT_URL"))
	if c.endpoint = u; !s3utils.IsAmazonEndpoint(*u) {
		c.region = cmp.Or(c.region, "us-east-1")
	}
	return c, nil
}

// readProfile returns the settings of the selected profile. The library reads only its credentials.
func readProfile() (map[string]string, error) {
	path := os.Getenv("AWS_CONFIG_FILE")
	if home, err := os.UserHomeDir(); path == "" && err == nil {
		path = filepath.Join(home, ".aws", "config")
	}
	text, err := input.ReadText(path, maxConfigFile)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, inaccessible("correct the file, or name another with AWS_CONFIG_FILE", "cannot read AWS's configuration: %v", err)
	}
	file, err := ini.LoadSources(ini.LoadOptions{AllowNestedValues: true, InsensitiveKeys: true}, text)
	if err != nil { // it quotes the line, which may have a secret
		return nil, inaccessible("correct the file", "%s has a line that is neither [SECTION] nor KEY = VALUE", path)
	}
	name := cmp.Or(os.Getenv("AWS_PROFILE"), "default")
	if name != "default" || file.HasSection("profile default") {
		name = "profile " + name
	}
	profile := file.Section(name).KeysHash()
	for _, line := range file.Section("services " + profile["services"]).Key("s3").NestedValues() {
		if key, value, _ := strings.Cut(line, "="); strings.TrimSpace(key) == "endpoint_url" {
			profile["endpoint_url"] = value
		}
	}
	return profile, nil
}

// source is a place that may have credentials.
type source struct {
	credentials.Provider
	name string
}

// sources returns the places to try, in order. The library's IAM provider asks the instance
// metadata service unless a variable names another, so it is there only on request.
func (c config) sources() []source {
	env := source{&credentials.EnvAWS{}, "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"}
	list := []source{env, {&credentials.FileAWSCredentials{}, "the profile in AWS's credentials and config files"}}
	switch {
	case os.Getenv("AWS_ACCESS_KEY_ID")+os.Getenv("AWS_SECRET_ACCESS_KEY") != "": // half a key must not select another account
		return []source{env}
	case os.Getenv("AWS_WEB_IDENTITY_TOKEN_FILE") != "":
		if c.sts == "" && !s3utils.IsAmazonEndpoint(*c.endpoint) { // the library would send the token to AWS
			return append(list, source{&credentials.Static{}, "the web identity, which needs AWS_ENDPOINT_URL_STS for this store"})
		}
		return append(list, source{&credentials.IAM{Endpoint: c.sts}, "the web identity"})
	case !strings.EqualFold(os.Getenv("AWS_EC2_METADATA_DISABLED"), "false"):
		return list
	}
	return append(list, source{&credentials.IAM{Endpoint: os.Getenv("AWS_EC2_METADATA_SERVICE_ENDPOINT")}, "the metadata service"})
}

// chain provides the first credentials of its sources. Unlike the library's, it never falls back
// to anonymous requests. It does not repeat the sources' errors, which may quote a secret.
type chain struct {
	sources []source
	current credentials.Provider
}

func (c *chain) IsExpired() bool { return c.current == nil || c.current.IsExpired() }

func (c *chain) Retrieve() (credentials.Value, error) { return c.RetrieveWithCredContext(nil) }

func (c *chain) RetrieveWithCredContext(cc *credentials.CredContext) (credentials.Value, error) {
	var tried []string
	for _, s := range c.sources {
		v, err := s.RetrieveWithCredContext(cc)
		if err == nil && v.AccessKeyID != "" && v.SecretAccessKey != "" {
			if c.current = s; v.Expiration.IsZero() { // or a file would be read for each request
				c.current = &credentials.Static{Value: v}
			}
			return v, nil
		}
		if ini.IsErrDelimiterNotFound(err) || errors.Is(err, fs.ErrPermission) {
			s.name += ", of which one is malformed or unreadable"
		}
		tried = append(tried, s.name)
	}
	return credentials.Value{}, inaccessible("set both variables or AWS_PROFILE, or allow the role of an instance or container with AWS_EC2_METADATA_DISABLED=false",
		"found no complete S3 credentials in %s", strings.Join(tried, ", or in "))
}
