package kube

import (
	"context"
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/rest"
)

// inferencePool is the target for the pods that an InferencePool selects. Kubernetes makes no EndpointSlices for
// them, so it describes each pod as a slice.
type inferencePool struct {
	client  *client
	options *Options

	// As of the last list:
	version  string // of the list of pools
	selector string // empty if the pool does not exist
	ports    []int32
}

func (p *inferencePool) poolRequest() *rest.Request {
	return p.client.rest.Get().MaxRetries(0).AbsPath("/apis/inference.networking.k8s.io/v1").Namespace(p.client.namespace).
		Resource("inferencepools").Param("fieldSelector", "metadata.name="+p.options.InferencePool).SetHeader("Accept", runtime.ContentTypeJSON)
}

func (p *inferencePool) podsRequest() *rest.Request {
	return p.client.rest.Get().MaxRetries(0).AbsPath("/api/v1").Namespace(p.client.namespace).Resource("pods").Param("labelSelector", p.selector)
}

// readPool fetches the pool's selector and ports.
func (p *inferencePool) readPool(ctx context.Context) error {
	result := p.poolRequest().Do(ctx)
	body, err := result.Raw()
	if err != nil {
		return result.Error()
	}
	var list struct {
		Metadata struct{ ResourceVersion string }
		Items    []struct {
			Spec struct {
				Selector    struct{ MatchLabels labels.Set }
				TargetPorts []struct{ Number int32 }
			}
		}
	}
	if err := json.Unmarshal(body, &list); err != nil {
		return fmt.Errorf("read the InferencePool: %w", err)
	}
	p.version, p.selector, p.ports = list.Metadata.ResourceVersion, "", nil
	for _, pool := range list.Items {
		p.selector = pool.Spec.Selector.MatchLabels.String()
		for _, port := range pool.Spec.TargetPorts {
			p.ports = append(p.ports, port.Number)
		}
	}
	return nil
}

func (p *inferencePool) list(ctx context.Context) (*discoveryv1.EndpointSliceList, error) {
	list := new(discoveryv1.EndpointSliceList)
	if err := p.readPool(ctx); err != nil || p.selector == "" { // an empty selector would match all pods
		return list, err
	}
	var pods corev1.PodList
	if err := p.podsRequest().Do(ctx).Into(&pods); err != nil {
		return nil, err
	}
	list.ResourceVersion = pods.ResourceVersion
	for i := range pods.Items {
		list.Items = append(list.Items, *p.sliceOf(&pods.Items[i]))
	}
	return list, nil
}

// watch streams the changes of the pods, and ends when the pool changes.
func (p *inferencePool) watch(ctx context.Context, version string) (watch.Interface, error) {
	changes, err := p.poolRequest().Param("watch", "true").Param("resourceVersion", p.version).Stream(ctx)
	if err != nil {
		return nil, err
	}
	var pods watch.Interface = watch.NewRaceFreeFake() // without a pool, there is nothing to watch
	if p.selector != "" {
		if pods, err = watchFrom(ctx, p.podsRequest(), version); err != nil {
			_ = changes.Close()
			return nil, err
		}
	}
	go func() {
		_, _ = changes.Read(make([]byte, 1)) // returns at an event, or when ctx ends
		_ = changes.Close()
		pods.Stop()
	}()
	return pods, nil
}

func (p *inferencePool) slice(object runtime.Object) *discoveryv1.EndpointSlice {
	if pod, ok := object.(*corev1.Pod); ok {
		return p.sliceOf(pod)
	}
	return nil
}

// sliceOf describes a pod as a slice, which has no endpoint unless the pod has an address, may still run and
// generates output.
func (p *inferencePool) sliceOf(pod *corev1.Pod) *discoveryv1.EndpointSlice {
	slice := &discoveryv1.EndpointSlice{}
	slice.Name, slice.Namespace, slice.UID, slice.ResourceVersion = pod.Name, pod.Namespace, pod.UID, pod.ResourceVersion
	if pod.Status.Phase == corev1.PodSucceeded || pod.Status.Phase == corev1.PodFailed {
		return slice
	}
	switch pod.Labels["llm-d.ai/role"] {
	case "prefill", "encode", "encode-prefill":
		return slice
	}
	slice.Annotations = pod.Annotations
	isReady := slices.ContainsFunc(pod.Status.Conditions, func(c corev1.PodCondition) bool {
		return c.Type == corev1.PodReady && c.Status == corev1.ConditionTrue
	})
	for _, ip := range pod.Status.PodIPs {
		family := discoveryv1.AddressTypeIPv6
		if addr, _ := netip.ParseAddr(ip.IP); addr.Is4() {
			family = discoveryv1.AddressTypeIPv4
		}
		if p.options.wants(family) && slice.AddressType != discoveryv1.AddressTypeIPv4 {
			slice.AddressType = family
			slice.Endpoints = []discoveryv1.Endpoint{{
				Addresses:  []string{ip.IP},
				Conditions: discoveryv1.EndpointConditions{Serving: &isReady, Terminating: new(pod.DeletionTimestamp != nil)},
			}}
		}
	}
	return slice
}

// isActivePort reports whether a pod serves on one of the pool's ports. Without an annotation, it serves on all.
func isActivePort(annotations map[string]string, port int32) bool {
	for _, key := range []string{"llm-d.ai/active-ports", "inference.networking.k8s.io/active-ports"} {
		if list, ok := annotations[key]; ok {
			return slices.Contains(strings.Fields(strings.ReplaceAll(list, ",", " ")), strconv.Itoa(int(port)))
		}
	}
	return true
}

// complete returns a slice for each pod and active port, because each port is a server of its own.
func (p *inferencePool) complete(pods []*discoveryv1.EndpointSlice) (all []*discoveryv1.EndpointSlice) {
	for _, pod := range pods {
		for i, port := range p.ports {
			if !isActivePort(pod.Annotations, port) {
				continue
			}
			slice := pod.DeepCopy()
			slice.Ports = []discoveryv1.EndpointPort{{Port: &port}}
			for j := range slice.Endpoints {
				slice.Endpoints[j].TargetRef = &corev1.ObjectReference{Kind: "Pod", Name: pod.Name}
				if i > 0 {
					slice.Endpoints[j].TargetRef.Name += "/" + strconv.Itoa(int(port))
				}
			}
			all = append(all, slice)
		}
	}
	return all
}

func (p *inferencePool) exists(int) bool { return p.selector != "" }

func (p *inferencePool) String() string {
	return "InferencePool " + p.client.namespace + "/" + p.options.InferencePool
}

func (p *inferencePool) permissions() string {
	return "InferencePools and pods of the namespace " + p.client.namespace +
		"; bind it to a Role with list and watch of pods, and of inferencepools in inference.networking.k8s.io"
}
