package s3

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"io/fs"
	"net"
	"net/url"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/s3utils"

	"github.com/tagma-db/tagma/internal/cluster/files"
)

const (
	defaultProfile = "default"
	defaultRegion  = "us-east-1"
)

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

// config is what AWS's variables and files say. A setting is read only where it is used.
type config struct {
	files   sharedFiles
	profile profile

	ignoresEndpoints bool
	fips             bool
	dualStack        aws.DualStackEndpointState

	endpoint    *url.URL
	region      string
	authorities *x509.CertPool // nil for those of the system
	addressing  minio.BucketLookupType
	accelerate  bool
	s3DualStack bool
	encryption  headers // ask the store to encrypt a new object

	credentials *credentialChain
}

// readConfig warns of the settings that have no effect. It asks for credentials only if that decides the profile.
func readConfig(ctx context.Context, t timing) (config, error) {
	files, err := readSharedFiles(ctx)
	if err != nil {
		return config{}, err
	}
	name := cmp.Or(os.Getenv("AWS_PROFILE"), os.Getenv("AWS_DEFAULT_PROFILE"), defaultProfile)
	if name == os.Getenv("AWS_PROFILE") || name == defaultProfile {
		return configOf(ctx, files, name, allSources, t)
	}
	// v0.4 does not know AWS_DEFAULT_PROFILE, so the fallbacks are those of the default profile, and go to its server.
	c, err := configOf(ctx, files, name, onlyPreferred, t)
	if err == nil {
		_, err = c.credentials.insist()
		failure, failed := errors.AsType[*credentialError](err)
		if !failed || ctx.Err() != nil { // the first request reports an interruption
			return c, nil
		}
		err = failure.explain()
	}
	other, errOther := configOf(ctx, files, defaultProfile, onlyFallbacks, t)
	if errOther != nil {
		return c, err
	}
	warnOf(ctx, "AWS_DEFAULT_PROFILE is ignored", err)
	return other, nil
}

func configOf(ctx context.Context, files sharedFiles, name string, which selection, t timing) (c config, err error) {
	c = config{files: files, profile: files.profile(name)}
	c.region = cmp.Or(os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION"), c.profile.word("region"))
	c.readFlags(ctx)
	if err := c.chooseEndpoint(); err != nil {
		return c, cmp.Or(c.missingProfile(), err)
	}
	c.applyS3Settings(ctx)
	if c.encryption, err = readEncryption(); err != nil {
		return c, err
	}
	if c.authorities, err = readAuthorities(c.caBundle(ctx)); err != nil {
		if c.endpoint.Scheme == "https" {
			return c, err
		}
		warnOf(ctx, "no TLS server is trusted", err)
	}
	c.credentials, err = c.chooseCredentials(ctx, which, t)
	return c, err
}

// missingProfile returns an error if a variable names a profile that does not exist.
func (c config) missingProfile() error {
	if c.profile.section != nil || c.profile.name == defaultProfile {
		return nil
	}
	return cmp.Or(c.files.unreadable, inaccessible("correct AWS_PROFILE", "AWS's config and credentials files have no profile %q", c.profile.name))
}

func (c *config) readFlags(ctx context.Context) {
	c.ignoresEndpoints, _ = c.profile.flag(ctx, "AWS_IGNORE_CONFIGURED_ENDPOINT_URLS", "ignore_configured_endpoint_urls")
	if hasRegion := c.region != ""; c.ignoresEndpoints && !hasRegion {
		warn(ctx, "unset it, or set AWS_REGION for AWS itself", "ignore_configured_endpoint_urls has no effect without a region")
		c.ignoresEndpoints = false
	}
	c.fips, _ = c.profile.flag(ctx, "AWS_USE_FIPS_ENDPOINT", "use_fips_endpoint")
	enabled, set := c.profile.flag(ctx, "AWS_USE_DUALSTACK_ENDPOINT", "use_dualstack_endpoint")
	if c.s3DualStack = enabled || !set; enabled {
		c.dualStack = aws.DualStackEndpointStateEnabled
	}
}

// configuredEndpoint returns that of a service such as "s3", or "" for AWS's own. The endpoint for
// all services counts only for those that a store may have.
func (c config) configuredEndpoint(service string) string {
	if c.ignoresEndpoints {
		return ""
	}
	general := func(endpoint string) string {
		u, err := url.Parse(strings.TrimSpace(endpoint))
		if service == "s3" || service == "sts" && (err != nil || !s3utils.IsAmazonEndpoint(*u)) {
			return endpoint
		}
		return ""
	}
	services := c.files.config.section("services " + c.profile.word("services"))
	return strings.TrimSpace(cmp.Or(os.Getenv("AWS_ENDPOINT_URL_"+strings.ToUpper(service)), general(os.Getenv("AWS_ENDPOINT_URL")),
		services.word(service+".endpoint_url"), general(c.profile.word("endpoint_url"))))
}

func (c *config) chooseEndpoint() error {
	endpoint := c.configuredEndpoint("s3")
	switch {
	case endpoint != "":
	case c.region == "": // a forgotten variable or a misspelt profile must not select AWS
		return inaccessible("set AWS_ENDPOINT_URL, or AWS_REGION for AWS itself, or check AWS_PROFILE", "neither an S3 endpoint nor a region is configured")
	case strings.HasPrefix(c.region, "cn-"):
		endpoint = "https://s3." + c.region + ".amazonaws.com.cn"
	case c.fips:
		endpoint = "https://s3-fips." + c.region + ".amazonaws.com"
	default:
		endpoint = "https://s3.amazonaws.com" // the S3 client chooses the region's host
	}
	u, err := url.Parse(strings.TrimRight(endpoint, "/"))
	if err != nil || u.Scheme != "https" && u.Scheme != "http" || u.Host == "" || u.User != nil || u.Path+u.RawQuery != "" {
		return inaccessible("correct AWS_ENDPOINT_URL, or the profile's endpoint_url", "the S3 endpoint does not have the form https://HOST[:PORT] or http://HOST[:PORT]")
	}
	if c.endpoint = u; !c.isAWS() {
		c.region = cmp.Or(c.region, defaultRegion)
	}
	return nil
}

func (c config) isAWS() bool { return s3utils.IsAmazonEndpoint(*c.endpoint) }

// fixedHost returns the host of AWS that gets all requests, or "" if the S3 library finds it by the region.
// The library's only way to fix a host is that for acceleration, which allows no bucket with a dot in its name.
//
// For a region that it does not know, the library would replace even a given endpoint with that of us-east-1.
// That refuses the requests, and may belong to another partition than the credentials.
func (c config) fixedHost(ctx context.Context, bucket string) (string, error) {
	dotted := strings.Contains(bucket, ".")
	c.region = cmp.Or(c.region, s3utils.GetRegionFromURL(*c.endpoint)) // as the library does
	switch {
	case c.accelerate && !dotted:
		return "s3-accelerate.amazonaws.com", nil
	case !c.isAWS() || c.knowsRegion(ctx):
		return "", nil
	case s3utils.GetRegionFromURL(*c.endpoint) != c.region:
		return "", inaccessible("check AWS_REGION, or also set AWS_ENDPOINT_URL to that region's endpoint", "the region %.60q is not among those of AWS that this build knows", c.region)
	case dotted:
		return "", inaccessible("use another bucket, or a newer build of Tagma", "in the region %.60q, this build can use only buckets without a dot in their name", c.region)
	}
	return c.endpoint.Host, nil
}

// knowsRegion reports whether the S3 library sends the requests to the configured region of AWS.
func (c config) knowsRegion(ctx context.Context) bool {
	probe, err := minio.New(c.endpoint.Host, &minio.Options{Creds: credentials.NewStaticV4("id", "secret", ""), Region: c.region, Secure: true})
	if err != nil || cmp.Or(c.region, defaultRegion) == defaultRegion {
		return true // open reports the error
	}
	u, err := probe.PresignedGetObject(ctx, "bucket", "object", time.Minute, nil) // with a region, this sends nothing
	return err != nil || !strings.HasSuffix(u.Host, ".s3.dualstack."+defaultRegion+".amazonaws.com")
}

// caBundle returns the path of the trusted certificates, or "" for those of the system.
func (c config) caBundle(ctx context.Context) string {
	if path := os.Getenv("AWS_CA_BUNDLE"); path != "" {
		return path
	}
	v, inConfig := c.profile.section["ca_bundle"], c.profile.inConfig["ca_bundle"]
	if v != inConfig && v.whole != "" && isMissing(v.whole) { // v0.4 does not look for it in the credentials file
		warn(ctx, "correct or remove it", "ca_bundle in AWS's credentials file is ignored, because %.300s does not exist", v.whole)
		v = inConfig
	}
	if v.word != "" && isMissing(v.whole) {
		return v.word
	}
	return v.whole
}

func isMissing(path string) bool {
	_, err := os.Stat(path)
	return errors.Is(err, fs.ErrNotExist)
}

// readAuthorities returns nil for no path, and with an error a pool that trusts nobody.
func readAuthorities(path string) (*x509.CertPool, error) {
	if path == "" {
		return nil, nil
	}
	const next = "correct AWS_CA_BUNDLE, or the profile's ca_bundle"
	text, err := readInput(path)
	if err != nil {
		return x509.NewCertPool(), inaccessible(next, "cannot read the certificate authorities: %.500v", err)
	}
	pool, _, err := files.ParseAuthority(path, text)
	if err != nil {
		return x509.NewCertPool(), inaccessible(next, "%s is not a file with PEM certificates", path)
	}
	return pool, nil
}

var addressingStyles = map[string]minio.BucketLookupType{"auto": minio.BucketLookupAuto, "path": minio.BucketLookupPath, "virtual": minio.BucketLookupDNS}

// applyS3Settings takes the settings that AWS's CLI reads below "s3 =" in a profile.
func (c *config) applyS3Settings(ctx context.Context) {
	var unused []string
	for name, v := range c.profile.section {
		switch key, nested := strings.CutPrefix(name, "s3."); {
		case !nested, key == "signature_version" && v.word == "s3v4":
		case key == "addressing_style":
			if style, known := addressingStyles[v.word]; !known {
				warn(ctx, "set it to auto, path or virtual", "the profile's addressing_style is ignored, because it is %.40q", v.word)
			} else if net.ParseIP(c.endpoint.Hostname()) == nil { // an address has no subdomains
				c.addressing = style
			}
		case key == "use_accelerate_endpoint":
			c.accelerate = strings.EqualFold(v.word, "true")
		case key == "use_dualstack_endpoint":
			c.s3DualStack = strings.EqualFold(v.word, "true")
		default:
			unused = append(unused, key)
		}
	}
	slices.Sort(unused)
	for _, key := range unused[:min(len(unused), 20)] {
		warn(ctx, "remove it, or give Tagma a profile of its own", "the setting %.60q below \"s3 =\" in AWS's profile has no effect on Tagma", key)
	}
}

// readEncryption reads Tagma's own variables, because AWS's CLI has only flags for server-side encryption.
func readEncryption() (headers, error) {
	const method, key = "TAGMA_S3_SSE", "TAGMA_S3_SSE_KMS_KEY_ID"
	h := headers{}
	name, id := os.Getenv(method), os.Getenv(key)
	usesKMS := name == "aws:kms" || name == "aws:kms:dsse"
	switch {
	case name != "" && name != "AES256" && !usesKMS:
		return nil, inaccessible("set it to AES256, aws:kms or aws:kms:dsse", "%s is %.40q", method, name)
	case id != "" && !usesKMS:
		return nil, inaccessible("set "+method+"=aws:kms", "%s is set, but %s does not select KMS", key, method)
	case id != "":
		h["X-Amz-Server-Side-Encryption-Aws-Kms-Key-Id"] = id
	}
	if name != "" {
		h["X-Amz-Server-Side-Encryption"] = name
	}
	return h, nil
}
