package kube

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"strings"

	corev1 "k8s.io/api/core/v1"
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

// client reads the objects of a namespace.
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

// newClient returns a client for EndpointSlices and pods. Rate limiting
// and retries are left to the caller.
func newClient(config *rest.Config, namespace string) (*client, error) {
	scheme := runtime.NewScheme()
	metav1.AddToGroupVersion(scheme, schema.GroupVersion{Version: "v1"}) // to decode Status errors
	if err := discoveryv1.AddToScheme(scheme); err != nil {
		return nil, err
	}
	scheme.AddKnownTypes(corev1.SchemeGroupVersion, &corev1.Pod{}, &corev1.PodList{})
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

// watchFrom streams the changes after a resource version until ctx is canceled.
func watchFrom(ctx context.Context, r *rest.Request, version string) (watch.Interface, error) {
	return r.Param("watch", "true").Param("allowWatchBookmarks", "true").Param("resourceVersion", version).Watch(ctx)
}

// explain adds guidance to authentication and authorization errors.
func explain(t target, err error) error {
	switch {
	case apierrors.IsForbidden(err):
		return fmt.Errorf("this ServiceAccount may not list and watch the %s: %w", t.permissions(), err)
	case apierrors.IsUnauthorized(err):
		return fmt.Errorf("the API server does not accept the ServiceAccount's token: %w", err)
	default:
		return err
	}
}
