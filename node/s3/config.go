package s3

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"io/fs"
	"maps"
	"net"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	awsconfig "github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"github.com/tagma-db/tagma/internal/base/input"
	"github.com/tagma-db/tagma/internal/cluster/files"
)

const (
	defaultProfile = "default"
	defaultRegion  = "us-east-1"
)

// bucketName allows more than AWS does today, because old buckets and other stores have such names.
var bucketName = regexp.MustCompile(`^[A-Za-z0-9][\w.-]{1,61}[A-Za-z0-9]$`)

// parseURL returns a prefix that is empty or ends in a slash. Like AWS's tools, it decodes no
// escapes. No error repeats the text, which may have a password.
func parseURL(text string) (name, prefix string, _ error) {
	const next = "write s3://BUCKET/PREFIX, with the server in AWS_ENDPOINT_URL and the credentials in AWS's variables or files"
	scheme, rest, _ := strings.Cut(text, "://")
	name, prefix, _ = strings.Cut(strings.TrimRight(rest, "/"), "/")
	switch {
	case !strings.EqualFold(scheme, "s3"):
		return "", "", inaccessible(next, "the URL does not start with s3://")
	case !bucketName.MatchString(name) || strings.Contains(name, "..") || net.ParseIP(name) != nil:
		return "", "", inaccessible(next, "the URL does not have a valid bucket name")
	case prefix == "":
		return name, "", nil
	case !fs.ValidPath(prefix) || prefix == "." || strings.Contains(prefix, "?") || len(prefix) > 900:
		return "", "", inaccessible(next, `the URL's prefix has a "?", an empty element, "." or "..", or more than 900 bytes`)
	}
	return name, prefix + "/", nil
}

// config is what AWS's variables and files say.
type config struct {
	env                         awsconfig.EnvConfig
	profile                     awsconfig.SharedConfig
	configFile, credentialsFile sharedFile

	store       endpoint
	authorities *x509.CertPool // nil for those of the system
	caBundle    string         // their PEM text
	encryption  encryption
	credentials aws.CredentialsProvider
}

// readConfig warns of the settings that have no effect. It sends no request.
func readConfig(ctx context.Context, t timing) (c config, err error) {
	if c.env, err = awsconfig.NewEnvConfig(); err != nil {
		return c, invalidSetting(err)
	}
	c.configFile, c.credentialsFile, err = readSharedFiles(ctx, c.env)
	defer c.configFile.removeCopy()
	defer c.credentialsFile.removeCopy()
	if err != nil {
		return c, err
	}
	name := cmp.Or(c.env.SharedConfigProfile, defaultProfile)
	c.profile, err = awsconfig.LoadSharedConfigProfile(ctx, name, func(o *awsconfig.LoadSharedConfigOptions) {
		o.ConfigFiles, o.CredentialsFiles = c.configFile.paths, c.credentialsFile.paths
	})
	missing, isMissing := errors.AsType[awsconfig.SharedConfigProfileNotExistError](err)
	if isMissing = isMissing && missing.Profile == name; isMissing && c.env.SharedConfigProfile != "" {
		return c, inaccessible("correct AWS_PROFILE or AWS_DEFAULT_PROFILE", "AWS's config and credentials files have no profile %q", name)
	} else if err != nil && !isMissing {
		return c, invalidSetting(err)
	}
	c.profile.Profile = name
	if c.store, err = c.chooseEndpoint(ctx); err != nil {
		return c, err
	}
	c.applyS3Settings(ctx)
	if c.encryption, err = readEncryption(); err != nil {
		return c, err
	}
	if err := c.readAuthorities(); err != nil {
		return c, err
	}
	c.credentials, err = loadCredentials(ctx, c, t)
	return c, err
}

// invalidSetting explains an error of the SDK's loader, which names the setting and quotes no key.
func invalidSetting(err error) error {
	return inaccessible("correct or remove that setting, or give Tagma a profile of its own",
		"AWS's SDK refuses its configuration: %.500s", strings.Join(strings.Fields(err.Error()), " "))
}

// configuredEndpoint returns that of a service such as "S3", or "" for AWS's own. The endpoint
// for all services counts for STS only if it is not AWS's S3, since other stores serve both.
func (c config) configuredEndpoint(ctx context.Context, service string) string {
	if aws.ToBool(cmp.Or(c.env.IgnoreConfiguredEndpoints, c.profile.IgnoreConfiguredEndpoints)) {
		return ""
	}
	general := func(text string) string {
		if u, err := parseEndpoint(strings.TrimSpace(text)); service != "S3" && err == nil && isAWS(u) {
			return ""
		}
		return text
	}
	inVariable, _, _ := c.env.GetServiceBaseEndpoint(ctx, service) // neither returns an error
	inProfile, _, _ := c.profile.GetServiceBaseEndpoint(ctx, service)
	inProfile, _, _ = strings.Cut(strings.TrimSpace(inProfile), " ") // the SDK keeps the comment of a nested setting
	return strings.TrimSpace(cmp.Or(inVariable, general(c.env.BaseEndpoint), inProfile, general(c.profile.BaseEndpoint)))
}

func (c config) chooseEndpoint(ctx context.Context) (e endpoint, err error) {
	e.region = cmp.Or(c.env.Region, c.profile.Region)
	e.fips = cmp.Or(c.env.UseFIPSEndpoint, c.profile.UseFIPSEndpoint)
	e.dualStack = cmp.Or(c.env.UseDualStackEndpoint, c.profile.UseDualStackEndpoint)
	if text := c.configuredEndpoint(ctx, "S3"); text != "" {
		return e.at(text)
	} else if e.region == "" { // a forgotten variable or a misspelt profile must not select AWS
		return e, inaccessible("set AWS_ENDPOINT_URL, or AWS_REGION for AWS itself, or check AWS_PROFILE", "neither an S3 endpoint nor a region is configured")
	}
	return e, nil
}

func (c *config) readAuthorities() error {
	path := cmp.Or(c.env.CustomCABundle, c.profile.CustomCABundle)
	if path == "" {
		return nil
	}
	const next = "correct AWS_CA_BUNDLE, or the profile's ca_bundle"
	text, err := input.ReadText(path, maxInput)
	if err != nil {
		return inaccessible(next, "cannot read the certificate authorities: %.500v", err)
	}
	if c.authorities, _, err = files.ParseAuthority(path, text); err != nil {
		return inaccessible(next, "%s is not a file with PEM certificates", path)
	}
	c.caBundle = lineBreak.ReplaceAllString("\n"+string(text), "\n")
	return nil
}

// lineBreak includes the indentation and byte order marks that the SDK refuses in a PEM file.
var lineBreak = regexp.MustCompile(`[\r\n\x{feff}][\s\x{feff}]*`)

// applyS3Settings takes the settings that AWS's CLI reads below "s3 =" in a profile.
func (c *config) applyS3Settings(ctx context.Context) {
	settings, name := map[string]string{}, c.profile.Profile
	if name == defaultProfile {
		c.configFile.addS3Settings(settings, name)
	}
	c.configFile.addS3Settings(settings, "profile "+name)
	c.credentialsFile.addS3Settings(settings, name)
	const maxWarnings = 20
	unused := 0
	for _, key := range slices.Sorted(maps.Keys(settings)) {
		switch value := settings[key]; {
		case key == "signature_version" && value == "s3v4":
		case key == "addressing_style" && (value == "auto" || value == "path" || value == "virtual"):
			c.store.addressing = value
		case key == "addressing_style":
			warn(ctx, "set it to auto, path or virtual", "the profile's addressing_style is ignored, because it is %.40q", value)
		case key == "use_accelerate_endpoint":
			c.store.accelerate = strings.EqualFold(value, "true")
		case key == "use_dualstack_endpoint" && strings.EqualFold(value, "true"):
			c.store.dualStack = aws.DualStackEndpointStateEnabled
		case key == "use_dualstack_endpoint":
			c.store.dualStack = aws.DualStackEndpointStateDisabled
		case unused < maxWarnings:
			unused++
			warn(ctx, "remove it, or give Tagma a profile of its own", "the setting %.60q below \"s3 =\" in AWS's profile has no effect on Tagma", key)
		}
	}
}

// encryption asks the store to encrypt a new object. The zero value leaves that to the bucket.
type encryption struct {
	method types.ServerSideEncryption
	kmsKey *string
}

// readEncryption reads Tagma's own variables, because AWS's CLI has only flags for server-side encryption.
func readEncryption() (e encryption, _ error) {
	const method, key = "TAGMA_S3_SSE", "TAGMA_S3_SSE_KMS_KEY_ID"
	name, id := os.Getenv(method), os.Getenv(key)
	usesKMS := name == "aws:kms" || name == "aws:kms:dsse"
	switch {
	case name != "" && name != "AES256" && !usesKMS:
		return e, inaccessible("set it to AES256, aws:kms or aws:kms:dsse", "%s is %.40q", method, name)
	case id != "" && !usesKMS:
		return e, inaccessible("set "+method+"=aws:kms", "%s is set, but %s does not select KMS", key, method)
	}
	return encryption{types.ServerSideEncryption(name), optional(id)}, nil
}

// optional returns nil for the empty string, so that the SDK leaves the field out of its request.
func optional(text string) *string {
	if text == "" {
		return nil
	}
	return &text
}
