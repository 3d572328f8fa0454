package s3

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"io"
	"net/http"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"

	"github.com/tagma-db/tagma/internal/base/input"
)

// service returns the settings of the SDK's client for a service such as "sts".
func (s sources) service(name, region string) aws.Config {
	settings := aws.Config{Region: cmp.Or(region, defaultRegion), HTTPClient: newBoundedClient(s.authorities, s.timing.stall),
		Retryer: func() aws.Retryer { return aws.NopRetryer{} }} // timing.retry repeats the whole retrieval
	if endpoint := s.configuredEndpoint(name); endpoint != "" {
		settings.BaseEndpoint = &endpoint
	} else { // the SDK refuses these beside an endpoint
		settings.ConfigSources = append(settings.ConfigSources, endpointVariant{s.fips, s.dualStack})
	}
	return settings
}

// endpointVariant chooses among AWS's own endpoints of a service. The SDK looks for its methods.
type endpointVariant struct {
	fips      bool
	dualStack aws.DualStackEndpointState
}

func (v endpointVariant) GetUseFIPSEndpoint(context.Context) (aws.FIPSEndpointState, bool, error) {
	return aws.FIPSEndpointStateEnabled, v.fips, nil
}

func (v endpointVariant) GetUseDualStackEndpoint(context.Context) (aws.DualStackEndpointState, bool, error) {
	return v.dualStack, true, nil
}

// boundedClient limits what the SDK reads from a source of credentials, and the wait for it.
type boundedClient struct{ next aws.HTTPClient }

func newBoundedClient(authorities *x509.CertPool, limit time.Duration) boundedClient {
	return boundedClient{awshttp.NewBuildableClient().WithTimeout(limit).WithTransportOptions(func(t *http.Transport) {
		t.TLSClientConfig = cmp.Or(t.TLSClientConfig, &tls.Config{})
		t.TLSClientConfig.RootCAs = authorities
	})}
}

func (c boundedClient) Do(r *http.Request) (*http.Response, error) {
	response, err := c.next.Do(r)
	if err == nil {
		response.Body = struct {
			io.Reader
			io.Closer
		}{input.Limit(response.Body, maxResponse), response.Body}
	}
	return response, err
}
