package kube

import (
	"context"

	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/rest"
)

// target is what a source follows: a Service or an InferencePool.
type target interface {
	// list omits resourceVersion, which prevents a stale response from the API server's cache.
	list(ctx context.Context) (*discoveryv1.EndpointSliceList, error)
	// watch streams the changes after a list's resource version. The caller must cancel ctx.
	watch(ctx context.Context, version string) (watch.Interface, error)
	// slice returns the slice that a watched object stands for, or nil.
	slice(runtime.Object) *discoveryv1.EndpointSlice
	// complete prepares slices for [Options.read].
	complete([]*discoveryv1.EndpointSlice) []*discoveryv1.EndpointSlice
	// exists reports whether the object exists, given its number of slices.
	exists(sliceCount int) bool
	// String returns the object's kind, namespace and name.
	String() string
	// permissions says what the target reads, and how to allow that.
	permissions() string
}

// service is the target for the EndpointSlices of a Service.
type service struct {
	client *client
	name   string
}

func (s service) request() *rest.Request {
	return s.client.rest.Get().MaxRetries(0).Namespace(s.client.namespace).Resource("endpointslices").
		Param("labelSelector", discoveryv1.LabelServiceName+"="+s.name)
}

func (s service) list(ctx context.Context) (*discoveryv1.EndpointSliceList, error) {
	list := new(discoveryv1.EndpointSliceList)
	return list, s.request().Do(ctx).Into(list)
}

func (s service) watch(ctx context.Context, version string) (watch.Interface, error) {
	return watchFrom(ctx, s.request(), version)
}

func (service) slice(object runtime.Object) *discoveryv1.EndpointSlice {
	slice, _ := object.(*discoveryv1.EndpointSlice)
	return slice
}

func (service) complete(all []*discoveryv1.EndpointSlice) []*discoveryv1.EndpointSlice { return all }

// exists relies on the empty slice that Kubernetes keeps for a Service without pods.
func (service) exists(sliceCount int) bool { return sliceCount > 0 }

func (s service) String() string { return "Service " + s.client.namespace + "/" + s.name }

func (s service) permissions() string {
	return "EndpointSlices of the namespace " + s.client.namespace +
		"; bind it to a Role with get, list and watch of endpointslices in discovery.k8s.io, as deploy/manifests/agent.yaml does"
}
