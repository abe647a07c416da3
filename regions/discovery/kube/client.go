package kube

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"strings"

	discoveryv1 "k8s.io/api/discovery/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/rest"
)

// namespaceFile holds the namespace of the current Kubernetes pod.
const namespaceFile = "/var/run/secrets/kubernetes.io/serviceaccount/namespace"

// client lists and watches the EndpointSlices of a namespace.
type client struct {
	rest      rest.Interface
	http      *http.Client
	namespace string
}

// inCluster returns a client that uses the pod's ServiceAccount. It rereads the
// token as the kubelet rotates it.
func inCluster(namespace string) (*client, error) {
	config, err := rest.InClusterConfig()
	switch {
	case errors.Is(err, rest.ErrNotInCluster):
		return nil, errors.New("not running in Kubernetes: KUBERNETES_SERVICE_HOST and " +
			"KUBERNETES_SERVICE_PORT are not set; use type dns or file outside a cluster")
	case err != nil:
		return nil, fmt.Errorf("cannot read the ServiceAccount token; set automountServiceAccountToken: true: %w", err)
	}
	if namespace == "" {
		text, err := os.ReadFile(namespaceFile)
		if err != nil {
			return nil, fmt.Errorf("read this pod's namespace: %w; set namespace explicitly", err)
		}
		namespace = strings.TrimSpace(string(text))
	}
	return newClient(config, namespace)
}

// newClient returns a client for the discovery.k8s.io API group. Rate limiting
// and retries are left to the caller.
func newClient(config *rest.Config, namespace string) (*client, error) {
	scheme := runtime.NewScheme()
	metav1.AddToGroupVersion(scheme, schema.GroupVersion{Version: "v1"}) // to decode Status errors
	if err := discoveryv1.AddToScheme(scheme); err != nil {
		return nil, err
	}
	config = rest.CopyConfig(config)
	config.GroupVersion, config.APIPath = &discoveryv1.SchemeGroupVersion, "/apis"
	config.NegotiatedSerializer = serializer.NewCodecFactory(scheme).WithoutConversion()
	config.ContentType = runtime.ContentTypeProtobuf
	config.AcceptContentTypes = runtime.ContentTypeProtobuf + "," + runtime.ContentTypeJSON
	config.UserAgent = "rhumb-agent"
	config.QPS = -1
	config.WarningHandler = rest.NoWarnings{}
	hc, err := rest.HTTPClientFor(config)
	if err != nil {
		return nil, err
	}
	rc, err := rest.RESTClientForConfigAndClient(config, hc)
	if err != nil {
		return nil, err
	}
	return &client{rc, hc, namespace}, nil
}

func (c *client) close() { c.http.CloseIdleConnections() }

// slices builds a request for a Service's EndpointSlices.
func (c *client) slices(service string) *rest.Request {
	return c.rest.Get().MaxRetries(0).Namespace(c.namespace).Resource("endpointslices").Param("labelSelector", discoveryv1.LabelServiceName+"="+service)
}

// list fetches a Service's EndpointSlices. Omitting resourceVersion prevents a
// stale response from the API server's cache.
func (c *client) list(ctx context.Context, service string) (*discoveryv1.EndpointSliceList, error) {
	list := new(discoveryv1.EndpointSliceList)
	return list, c.slices(service).Do(ctx).Into(list)
}

// watch streams the changes after a resource version until ctx is canceled.
func (c *client) watch(ctx context.Context, service, version string) (watch.Interface, error) {
	return c.slices(service).Param("watch", "true").Param("allowWatchBookmarks", "true").Param("resourceVersion", version).Watch(ctx)
}

// explain adds guidance to authentication and authorization errors.
func (c *client) explain(err error) error {
	switch {
	case apierrors.IsForbidden(err):
		return fmt.Errorf("this ServiceAccount may not list and watch the EndpointSlices of the namespace %s; bind it to a Role with get, list and watch of endpointslices in discovery.k8s.io, as deploy/manifests/agent.yaml does: %w", c.namespace, err)
	case apierrors.IsUnauthorized(err):
		return fmt.Errorf("the API server does not accept the ServiceAccount's token: %w", err)
	default:
		return err
	}
}
