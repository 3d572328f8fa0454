package s3

import (
	"cmp"
	"context"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	awss3 "github.com/aws/aws-sdk-go-v2/service/s3"
)

// endpoint says where a bucket's requests go.
type endpoint struct {
	url        *url.URL // nil if the SDK chooses AWS's host for the region
	region     string
	addressing string // "path", "virtual", or "auto" or "" for the store's usual one

	// These choose among the hosts of AWS.
	fips       aws.FIPSEndpointState
	dualStack  aws.DualStackEndpointState
	accelerate bool
}

const regionPattern = `((?:[a-z]{2}|eusc)-(?:[a-z]+-)+\d+)`

var (
	awsHost      = regexp.MustCompile(`(^|\.)s3(express)?[.-]([a-z0-9.-]+\.)?amazonaws\.com(\.cn)?$`)
	ordinaryHost = regexp.MustCompile(`^s3(-external-1|[.-](dualstack\.)?` + regionPattern + `)?\.amazonaws\.com(\.cn)?$`)
	regionInHost = regexp.MustCompile(`[.-]` + regionPattern + `\.(vpce\.)?amazonaws\.`)
)

// isAWS reports whether an endpoint is AWS's S3. A load balancer of AWS may lead to any store.
func isAWS(u *url.URL) bool {
	return awsHost.MatchString(u.Hostname()) && !strings.Contains(u.Hostname(), ".elb.")
}

func (e endpoint) isAWS() bool { return e.url == nil || isAWS(e.url) }

func parseEndpoint(text string) (*url.URL, error) {
	u, err := url.Parse(strings.TrimRight(text, "/"))
	if err != nil || u.Scheme != "https" && u.Scheme != "http" || u.Host == "" || u.User != nil || u.Path+u.RawQuery != "" {
		return nil, inaccessible("correct AWS_ENDPOINT_URL, or the profile's endpoint_url",
			"the S3 endpoint does not have the form https://HOST[:PORT] or http://HOST[:PORT]")
	}
	return u, nil
}

// at returns e with a configured URL. An ordinary host of AWS stands for that of the configured region.
func (e endpoint) at(text string) (_ endpoint, err error) {
	if e.url, err = parseEndpoint(text); err != nil {
		return e, err
	}
	if found := regionInHost.FindStringSubmatch(e.url.Hostname()); found != nil && e.isAWS() {
		e.region = cmp.Or(e.region, found[1])
	}
	e.region = cmp.Or(e.region, defaultRegion)
	if e.url.Scheme == "https" && ordinaryHost.MatchString(e.url.Host) {
		e.url, e.fips = nil, aws.FIPSEndpointStateUnset
	}
	return e, nil
}

// host names the store in errors, and in the records of a series.
func (e endpoint) host() string {
	switch {
	case e.url != nil:
		return e.url.Host
	case strings.HasPrefix(e.region, "cn-"):
		return "s3." + e.region + ".amazonaws.com.cn"
	case e.fips == aws.FIPSEndpointStateEnabled:
		return "s3-fips." + e.region + ".amazonaws.com"
	}
	return "s3.amazonaws.com"
}

// newClient returns a client that makes one attempt of each request. It sends only what every store understands:
// no checksum but Content-MD5, and so no aws-chunked body, and no "Expect: 100-continue".
func (e endpoint) newClient(bucket string, credentials aws.CredentialsProvider, transport http.RoundTripper) *awss3.Client {
	noRedirect := func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	return awss3.New(awss3.Options{
		Region:                       e.region,
		Credentials:                  credentials,
		HTTPClient:                   &http.Client{Transport: transport, CheckRedirect: noRedirect},
		Retryer:                      aws.NopRetryer{},
		RequestChecksumCalculation:   aws.RequestChecksumCalculationWhenRequired,
		ResponseChecksumValidation:   aws.ResponseChecksumValidationWhenRequired,
		ContinueHeaderThresholdBytes: -1,
		DisableClockSkewCorrection:   true,
		UsePathStyle:                 e.addressing == "path",
	}, func(o *awss3.Options) {
		if e.url == nil {
			e.chooseHostOfAWS(o, bucket)
			return
		}
		o.BaseEndpoint = new(e.url.String())
		host := e.url.Hostname()
		if !e.isAWS() {
			o.Region, o.HTTPSignerV4 = defaultRegion, otherStoreSigner{o.HTTPSignerV4, e.region}
			usuallyVirtual := host == "storage.googleapis.com" || strings.HasSuffix(host, ".aliyuncs.com")
			o.UsePathStyle = o.UsePathStyle || e.addressing != "virtual" && !usuallyVirtual
		}
	})
}

// chooseHostOfAWS prefers a host that also has IPv6, and leaves out the variants that the SDK would refuse together.
func (e endpoint) chooseHostOfAWS(o *awss3.Options, bucket string) {
	china := strings.HasPrefix(e.region, "cn-")
	if o.EndpointOptions.UseDualStackEndpoint = e.dualStack; e.fips == aws.FIPSEndpointStateEnabled && !china {
		o.EndpointOptions.UseFIPSEndpoint = e.fips
	} else if e.accelerate && !china && !o.UsePathStyle && !strings.Contains(bucket, ".") {
		o.UseAccelerate = true
	} else if e.dualStack == aws.DualStackEndpointStateUnset {
		o.EndpointOptions.UseDualStackEndpoint = aws.DualStackEndpointStateEnabled
	}
}

// otherStoreSigner signs for a store that is not AWS. Its region may have any name, which the SDK would refuse.
// It may not know the SDK's parameter x-id, and a proxy before it may change Accept-Encoding, so that is not signed.
type otherStoreSigner struct {
	next   awss3.HTTPSignerV4
	region string
}

func (s otherStoreSigner) SignHTTP(ctx context.Context, keys aws.Credentials, r *http.Request,
	payloadHash, service, _ string, now time.Time, options ...func(*v4.SignerOptions)) error {
	query := r.URL.Query()
	query.Del("x-id")
	r.URL.RawQuery = query.Encode()
	r.Header.Del("Accept-Encoding")
	defer r.Header.Set("Accept-Encoding", "identity")
	return s.next.SignHTTP(ctx, keys, r, payloadHash, service, s.region, now, options...)
}
