//go:build linux

package kube

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/client-go/tools/cache"

	"github.com/rhumb-lb/rhumb/simulations/demo/client"
)

// startKubelet registers the node and starts the stand-ins for the scheduler, the kubelet and the cloud's load balancers.
func (c *cluster) startKubelet() {
	c.create(c.t, fmt.Sprintf(`{apiVersion: v1, kind: Node, metadata: {name: node}, status: {
		addresses: [{type: InternalIP, address: %s}, {type: ExternalIP, address: %s}],
		conditions: [{type: Ready, status: "True"}], daemonEndpoints: {kubeletEndpoint: {Port: %s}}}}`,
		c.node, c.gateway, c.serveTLS(c.kubeletAPI())))

	ctx, stop := context.WithCancel(c.t.Context())
	c.stopKubelet = stop
	c.t.Cleanup(c.kubelet.Wait)
	report := func(name string, err error) {
		if err != nil && ctx.Err() == nil {
			c.t.Errorf("%s: %s: %v", c.name, name, err)
		}
	}
	onService := func(object any) {
		s := object.(*corev1.Service)
		report(s.Name, c.provideLoadBalancer(ctx, s))
	}
	onPod := func(object any) {
		p := &pod{cluster: c, Pod: object.(*corev1.Pod)}
		c.kubelet.Go(func() { report(object.(*corev1.Pod).Name, p.run(ctx)) })
	}
	var informers [4]func()
	c.secrets, informers[0] = c.watch(ctx, "secrets", &corev1.Secret{}, cache.ResourceEventHandlerFuncs{})
	c.configMaps, informers[1] = c.watch(ctx, "configmaps", &corev1.ConfigMap{}, cache.ResourceEventHandlerFuncs{})
	c.pods, informers[2] = c.watch(ctx, "pods", &corev1.Pod{}, cache.ResourceEventHandlerFuncs{AddFunc: onPod})
	c.services, informers[3] = c.watch(ctx, "services", &corev1.Service{}, cache.ResourceEventHandlerFuncs{
		AddFunc: onService, UpdateFunc: func(_, object any) { onService(object) },
	})
	for _, run := range informers {
		c.kubelet.Go(run)
	}
}

// lookUp returns an object from a store, or nil.
func lookUp[T any](store cache.Store, namespace, name string) *T {
	object, _, _ := store.GetByKey(namespace + "/" + name) // a store in memory does not fail
	typed, _ := object.(*T)
	return typed
}

// syncInterval is how often a pod is compared with its object and its volumes' sources. A real kubelet takes up to about
// a minute to update a volume.
const syncInterval = 500 * time.Millisecond

// run takes the pod from scheduling to deletion. Where a kubelet would restart the container, it returns an error.
func (p *pod) run(ctx context.Context) error {
	if len(p.Spec.Containers) != 1 || len(p.Spec.InitContainers) != 0 {
		return errors.New("the kubelet stand-in runs only pods with one container")
	}
	if err := p.runContainer(ctx); !apierrors.IsNotFound(err) { // or else it was deleted before it was scheduled
		return err
	}
	return nil
}

func (p *pod) runContainer(ctx context.Context) error {
	if err := p.schedule(ctx); err != nil {
		return err
	}
	if image, _ := p.command(); image == "" { // it cannot be pulled
		for !p.isDeleted() && ctx.Err() == nil {
			client.Pause(ctx, syncInterval)
		}
		return p.remove(ctx)
	}
	if err := p.prepare(ctx); err != nil {
		return err
	}
	if f := p.cluster.firewall.Load(); f != nil {
		if err := f.update(ctx, p); err != nil {
			return err
		}
	}
	if p.Spec.RestartPolicy == corev1.RestartPolicyNever {
		return p.complete(ctx)
	}
	if err := p.start(); err != nil {
		return err
	}
	defer func() { _ = p.process.Kill() }() // it is running only after an error or if ctx is canceled
	if err := p.supervise(ctx); err != nil {
		return err
	}
	return p.terminate(ctx)
}

// schedule binds the pod to the node, once no anti-affinity forbids that.
func (p *pod) schedule(ctx context.Context) error {
	conflicts := func(object any) bool {
		other := object.(*corev1.Pod)
		return other.Spec.NodeName != "" && (repels(p.Pod, other) || repels(other, p.Pod))
	}
	for slices.ContainsFunc(p.cluster.pods.List(), conflicts) && !p.isDeleted() && ctx.Err() == nil {
		client.Pause(ctx, syncInterval)
	}
	binding := &corev1.Binding{ObjectMeta: metav1.ObjectMeta{Name: p.Name}, Target: corev1.ObjectReference{Name: "node"}}
	return p.cluster.api.Post().Namespace(p.Namespace).Resource("pods").Name(p.Name).SubResource("binding").Body(binding).Do(ctx).Error()
}

func repels(p, other *corev1.Pod) bool {
	affinity := p.Spec.Affinity
	if affinity == nil || affinity.PodAntiAffinity == nil || p.Namespace != other.Namespace {
		return false
	}
	return slices.ContainsFunc(affinity.PodAntiAffinity.RequiredDuringSchedulingIgnoredDuringExecution, func(term corev1.PodAffinityTerm) bool {
		return labels.SelectorFromSet(term.LabelSelector.MatchLabels).Matches(labels.Set(other.Labels))
	})
}

func (p *pod) isDeleted() bool {
	now := lookUp[corev1.Pod](p.cluster.pods, p.Namespace, p.Name)
	return now == nil || now.UID != p.UID || now.DeletionTimestamp != nil
}

// complete runs the pod of a Job. Its output goes to logs/jobs.log.
func (p *pod) complete(ctx context.Context) error {
	_, args := p.command()
	phase := corev1.PodSucceeded
	if _, err := runScript(ctx, `env "$@" &>> logs/jobs.log`, slices.Concat(p.enter, args)...); err != nil {
		phase = corev1.PodFailed
	}
	return p.cluster.patchStatus(ctx, "pods", p.Namespace, p.Name, fmt.Sprintf(`{"phase":%q}`, phase))
}

// supervise updates the pod's volumes and readiness until the pod is deleted.
func (p *pod) supervise(ctx context.Context) error {
	c := p.container()
	startup, readiness := prober{Probe: c.StartupProbe}, prober{Probe: c.ReadinessProbe}
	liveness := prober{Probe: c.LivenessProbe, passing: true}
	reported := corev1.ConditionUnknown
	for ; ctx.Err() == nil; client.Pause(ctx, syncInterval) {
		if p.isDeleted() {
			return nil
		}
		if err := p.updateVolumes(); err != nil {
			return err
		}
		ready := corev1.ConditionFalse
		if startup.passing || startup.update(ctx, p) {
			if !liveness.update(ctx, p) {
				return fmt.Errorf("liveness probe: %w", liveness.err)
			}
			if readiness.update(ctx, p) {
				ready = corev1.ConditionTrue
			}
		}
		if ready != reported {
			if err := p.reportStatus(ctx, ready); err != nil {
				return err
			}
			reported = ready
		}
	}
	return ctx.Err()
}

func (p *pod) reportStatus(ctx context.Context, ready corev1.ConditionStatus) error {
	started := metav1.NewTime(p.started)
	status, err := json.Marshal(corev1.PodStatus{
		Phase: corev1.PodRunning, StartTime: &started, PodIP: p.addr, PodIPs: []corev1.PodIP{{IP: p.addr}},
		Conditions: []corev1.PodCondition{{Type: corev1.PodReady, Status: ready, LastTransitionTime: metav1.Now()}},
		ContainerStatuses: []corev1.ContainerStatus{{
			Name: p.container().Name, Image: p.container().Image, Ready: ready == corev1.ConditionTrue,
			State: corev1.ContainerState{Running: &corev1.ContainerStateRunning{StartedAt: started}},
		}},
	})
	if err != nil {
		return err
	}
	return p.cluster.patchStatus(ctx, "pods", p.Namespace, p.Name, string(status))
}

// terminate stops the container and then removes the pod from the API server.
func (p *pod) terminate(ctx context.Context) error {
	grace := time.After(time.Duration(*p.Spec.TerminationGracePeriodSeconds) * time.Second)
	if l := p.container().Lifecycle; l != nil && l.PreStop != nil && l.PreStop.Sleep != nil {
		client.Pause(ctx, time.Duration(l.PreStop.Sleep.Seconds)*time.Second)
	}
	exited, err := p.process.Signal(syscall.SIGTERM, true)
	if err != nil {
		return err
	}
	select {
	case <-exited:
	case <-grace:
		return errors.New("still running at the end of its grace period")
	case <-ctx.Done():
		return ctx.Err()
	}
	if _, err := runScript(ctx, `ip netns delete $1`, p.addr); err != nil {
		return err
	}
	return p.remove(ctx)
}

func (p *pod) remove(ctx context.Context) error {
	options := &metav1.DeleteOptions{GracePeriodSeconds: new(int64(0)), Preconditions: &metav1.Preconditions{UID: &p.UID}}
	return p.cluster.api.Delete().Namespace(p.Namespace).Resource("pods").Name(p.Name).Body(options).Do(ctx).Error()
}

// prober is the state of one of a container's probes.
type prober struct {
	*corev1.Probe
	passing  bool
	next     time.Time
	failures int32
	err      error // the last result
}

// update runs the probe if it is due and reports whether it is passing. A probe that is not defined passes.
func (r *prober) update(ctx context.Context, p *pod) bool {
	if r.Probe == nil {
		return true
	}
	if time.Since(p.started) < time.Duration(r.InitialDelaySeconds)*time.Second || time.Now().Before(r.next) {
		return r.passing
	}
	r.next = time.Now().Add(time.Duration(r.PeriodSeconds) * time.Second)
	if r.err = r.probe(ctx, p); r.err == nil {
		r.passing, r.failures = true, 0
	} else if r.failures++; r.failures >= r.FailureThreshold {
		r.passing = false
	}
	return r.passing
}

// probeClient does not verify certificates, like the kubelet.
var probeClient = &http.Client{Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}

func (r *prober) probe(ctx context.Context, p *pod) error {
	ctx, cancel := context.WithTimeout(ctx, time.Duration(r.TimeoutSeconds)*time.Second)
	defer cancel()
	switch {
	case r.TCPSocket != nil:
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", p.portAddr(r.TCPSocket.Port))
		if err != nil {
			return err
		}
		return conn.Close()
	case r.HTTPGet != nil:
		url := strings.ToLower(string(r.HTTPGet.Scheme)) + "://" + p.portAddr(r.HTTPGet.Port) + r.HTTPGet.Path
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
		if err != nil {
			return err
		}
		resp, err := probeClient.Do(req)
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		if resp.StatusCode >= http.StatusBadRequest {
			return fmt.Errorf("%s: %s", url, resp.Status)
		}
		return nil
	}
	return errors.New("the kubelet stand-in runs only HTTP and TCP probes")
}

// portAddr returns the address of a port, which is given by number or by name.
func (p *pod) portAddr(port intstr.IntOrString) string {
	var named int32
	for _, c := range p.container().Ports {
		if c.Name == port.StrVal {
			named = c.ContainerPort
		}
	}
	return net.JoinHostPort(p.addr, strconv.Itoa(int(cmp.Or(port.IntVal, named))))
}
