//go:build linux

package kube

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/rhumb-lb/rhumb/simulations/demo/client"
	"github.com/rhumb-lb/rhumb/simulations/demo/process"
)

// pod stands in for a container runtime. It runs a pod's container as a process with its own network namespace, the
// pod's user and a read-only root directory.
type pod struct {
	*corev1.Pod // as it was created
	cluster     *cluster
	addr        string   // also names the pod's folder and network namespace
	token       string   // of the service account
	enter       []string // the arguments with which env runs the image's program in the container
	process     *process.Process
	started     time.Time
	projected   map[string]files // the current contents of Secret, ConfigMap and projected volumes, by mount path
}

// files maps file names to contents.
type files map[string][]byte

// buildImage creates the root directory of an image that holds only a rhumb binary and what it needs to run.
func buildImage(t *testing.T, tag, binary string) {
	sh(t, `image=images/$1
		mkdir -p $image/etc $image/proc
		cp "$2" $image/rhumb
		for library in $(ldd "$2" | grep -o '/[^ ]*'); do cp --dereference --parents $library $image; done
		chmod -R a+rX $image`, tag, binary)
}

func (p *pod) container() *corev1.Container { return &p.Spec.Containers[0] }

// tritonStandIn is the rhumb command that runs in place of Triton, on the same ports.
const tritonStandIn = "pod --listen :8000 --grpc :8001 --openai :9000 --metrics-listen :8002 --slots 8 --inter-token 100ms --load-delay 3s"

// These images stand for the host's Triton, and its Python with KServe. They see the host's files.
const (
	realTriton = "real-triton"
	realKServe = "real-kserve"
)

// command returns the image and the arguments with which to run the container, or no image if there is none of that tag.
// A simulated pod replaces NVIDIA's Triton.
func (p *pod) command() (image string, args []string) {
	c := p.container()
	switch _, tag, _ := strings.Cut(c.Image, ":"); {
	case c.Image == realTriton, c.Image == realKServe:
		return current, c.Args
	case strings.Contains(c.Image, "tritonserver"):
		return current, strings.Fields(tritonStandIn)
	case slices.Contains([]string{previous, current}, tag):
		return tag, c.Args
	default:
		return "", nil
	}
}

// prepare creates the pod's network and files.
func (p *pod) prepare(ctx context.Context) error {
	c := p.cluster
	number := c.podsStarted.Add(1)
	p.addr = fmt.Sprintf("%s.%d", c.podPrefix, number)
	image, _ := p.command()
	// The test writes to the folder files, and the container sees it as the read-only folder root.
	_, err := runScript(ctx, `pod=$1 node=$2 router=$3 link=$4 image=$5 resolver=$6
		mkdir -p pods/$pod/root
		cp -al images/$image pods/$pod/files
		echo "nameserver $resolver" > pods/$pod/files/etc/resolv.conf
		mount --bind -o ro pods/$pod/files pods/$pod/root
		mount -t proc proc pods/$pod/root/proc
		ip netns add $pod
		ip -n $node -batch - <<-END
			link add $link up type veth peer name eth0 netns $pod
			address add $router/32 dev $link
		END
		ip -n $pod -batch - <<-END
			link set lo up
			link set eth0 up
			address add $pod/32 dev eth0
			route add default via $router dev eth0 onlink
		END
		ip -n $node route add $pod dev $link`, p.addr, c.name, c.node, fmt.Sprint("pod", number), image, c.gateway)
	if err != nil {
		return err
	}
	security := p.Spec.SecurityContext
	if security.RunAsUser == nil || security.RunAsGroup == nil || security.FSGroup == nil {
		return errors.New("the kubelet stand-in needs runAsUser, runAsGroup and fsGroup in the pod's securityContext")
	}
	if err := p.requestToken(ctx); err != nil {
		return err
	}
	if err := p.mountVolumes(ctx); err != nil {
		return err
	}
	env, err := p.environment()
	if err != nil {
		return err
	}
	program := []string{
		"chroot", fmt.Sprintf("--userspec=%d:%d", *security.RunAsUser, *security.RunAsGroup),
		fmt.Sprintf("--groups=%d", *security.FSGroup), filepath.Join("pods", p.addr, "root"), "/rhumb",
	}
	switch p.container().Image {
	case realKServe:
		program = []string{filepath.Join(*tools, "kserve", "bin", "python")}
	case realTriton:
		program = []string{filepath.Join(*triton, "tritonserver"), "--backend-config=python,shm-region-prefix-name=" + p.Name}
	}
	p.enter = slices.Concat([]string{"-i", "PATH=" + os.Getenv("PATH")}, env, []string{"nsenter", "--net=/run/netns/" + p.addr}, program)
	return nil
}

func (p *pod) start() error {
	c := p.cluster
	c.running.Store(p.Namespace+"/"+p.Name, p)
	_, args := p.command()
	p.process = &process.Process{
		Name: p.Name, Log: filepath.Join("logs", c.name+"."+p.Name+".log"), Bin: "env", Args: slices.Concat(p.enter, args),
		Failed: func(s *process.Stray) { c.t.Errorf("%s: %v", c.name, s) },
	}
	p.started = time.Now()
	return p.process.Start()
}

// environment returns the container's variables as NAME=VALUE.
func (p *pod) environment() ([]string, error) {
	env := []string{"HOSTNAME=" + p.Name, "KUBERNETES_SERVICE_HOST=10.96.0.1", "KUBERNETES_SERVICE_PORT=443"}
	fields := map[string]string{"metadata.name": p.Name, "metadata.namespace": p.Namespace, "status.podIP": p.addr}
	var references []string // pairs of $(NAME) and its value
	for _, v := range p.container().Env {
		value := strings.NewReplacer(references...).Replace(v.Value)
		if v.ValueFrom != nil {
			if v.ValueFrom.FieldRef == nil || fields[v.ValueFrom.FieldRef.FieldPath] == "" {
				return nil, fmt.Errorf("the kubelet stand-in does not support the source of the variable %s", v.Name)
			}
			value = fields[v.ValueFrom.FieldRef.FieldPath]
		}
		env, references = append(env, v.Name+"="+value), append(references, "$("+v.Name+")", value)
	}
	return env, nil
}

func (p *pod) volume(m corev1.VolumeMount) corev1.Volume {
	return p.Spec.Volumes[slices.IndexFunc(p.Spec.Volumes, func(v corev1.Volume) bool { return v.Name == m.Name })]
}

// mountVolumes mounts the writable volumes and fills the others. A claim's data outlives the pod.
func (p *pod) mountVolumes(ctx context.Context) error {
	p.projected = map[string]files{}
	for _, m := range p.container().VolumeMounts {
		var source string
		switch v := p.volume(m); {
		case v.EmptyDir != nil:
			source = filepath.Join("pods", p.addr, "volumes", v.Name)
		case v.PersistentVolumeClaim != nil:
			source = p.cluster.path(filepath.Join("claims", p.Namespace, v.PersistentVolumeClaim.ClaimName))
		default:
			p.projected[m.MountPath] = nil
			continue
		}
		_, err := runScript(ctx, `mkdir -p $1 pods/$2/files/$3; chgrp $4 $1; chmod 2775 $1; mount --bind $1 pods/$2/root/$3`,
			source, p.addr, m.MountPath, fmt.Sprint(*p.Spec.SecurityContext.FSGroup))
		if err != nil {
			return err
		}
	}
	for deadline := time.Now().Add(3 * time.Minute); ; client.Pause(ctx, syncInterval) { // cert-manager may not have written a Secret yet
		if err := p.updateVolumes(); err == nil || ctx.Err() != nil || time.Now().After(deadline) {
			return err
		}
	}
}

// requestToken gets a token of the pod's service account. It is valid for a day, because nothing renews it.
func (p *pod) requestToken(ctx context.Context) error {
	request := fmt.Sprintf(`{"spec":{"expirationSeconds":86400,"boundObjectRef":{"apiVersion":"v1","kind":"Pod","name":%q}}}`, p.Name)
	body, err := p.cluster.api.Post().Namespace(p.Namespace).Resource("serviceaccounts").Name(p.Spec.ServiceAccountName).
		SubResource("token").SetHeader("Content-Type", "application/json").Body([]byte(request)).DoRaw(ctx)
	if err != nil {
		return err
	}
	var response struct{ Status struct{ Token string } }
	err = json.Unmarshal(body, &response)
	p.token = response.Status.Token
	return err
}

// updateVolumes brings the Secret, ConfigMap and projected volumes up to date.
func (p *pod) updateVolumes() error {
	for _, m := range p.container().VolumeMounts {
		old, ok := p.projected[m.MountPath]
		if !ok {
			continue
		}
		contents, err := p.volumeContents(p.volume(m))
		if err != nil && old != nil {
			continue // as with a kubelet, a running pod keeps the files of a deleted ConfigMap or Secret
		}
		if err == nil && (old == nil || !maps.EqualFunc(old, contents, bytes.Equal)) {
			err = project(filepath.Join("pods", p.addr, "files", m.MountPath), contents, int(*p.Spec.SecurityContext.FSGroup))
		}
		if err != nil {
			return fmt.Errorf("volume %s: %w", m.Name, err)
		}
		p.projected[m.MountPath] = contents
	}
	return nil
}

func (p *pod) volumeContents(v corev1.Volume) (files, error) {
	var sources []corev1.VolumeProjection
	switch {
	case v.Secret != nil:
		name := corev1.LocalObjectReference{Name: v.Secret.SecretName}
		sources = append(sources, corev1.VolumeProjection{Secret: &corev1.SecretProjection{LocalObjectReference: name, Items: v.Secret.Items}})
	case v.ConfigMap != nil:
		sources = append(sources, corev1.VolumeProjection{ConfigMap: &corev1.ConfigMapProjection{LocalObjectReference: v.ConfigMap.LocalObjectReference, Items: v.ConfigMap.Items}})
	case v.Projected != nil:
		sources = v.Projected.Sources
	default:
		return nil, errors.New("the kubelet stand-in does not support this type of volume")
	}
	contents := files{}
	for _, s := range sources {
		data, items := files{}, []corev1.KeyToPath(nil)
		switch {
		case s.Secret != nil:
			secret := lookUp[corev1.Secret](p.cluster.secrets, p.Namespace, s.Secret.Name)
			if secret == nil {
				return nil, fmt.Errorf("there is no Secret %s", s.Secret.Name)
			}
			data, items = secret.Data, s.Secret.Items
		case s.ConfigMap != nil:
			configMap := lookUp[corev1.ConfigMap](p.cluster.configMaps, p.Namespace, s.ConfigMap.Name)
			if configMap == nil {
				return nil, fmt.Errorf("there is no ConfigMap %s", s.ConfigMap.Name)
			}
			for key, text := range configMap.Data {
				data[key] = []byte(text)
			}
			items = s.ConfigMap.Items
		case s.ServiceAccountToken != nil:
			data[s.ServiceAccountToken.Path] = []byte(p.token)
		case s.DownwardAPI != nil: // the service account's volume uses it for the namespace
			data["namespace"] = []byte(p.Namespace)
		}
		if items == nil {
			maps.Copy(contents, data)
		}
		for _, item := range items {
			if contents[cmp.Or(item.Path, item.Key)] = data[item.Key]; data[item.Key] == nil {
				return nil, fmt.Errorf("there is no key %s", item.Key)
			}
		}
	}
	return contents, nil
}

// project replaces the files in dir as the kubelet does: each file is a link into ..data, which is a link to a folder
// and is replaced in one step.
func project(dir string, contents files, group int) error {
	version := fmt.Sprintf("..%d", time.Now().UnixNano())
	errs := []error{os.MkdirAll(filepath.Join(dir, version), 0o755)}
	for name, data := range contents {
		file := filepath.Join(dir, version, name)
		errs = append(errs, os.WriteFile(file, data, 0o440), os.Chown(file, 0, group))
	}
	errs = append(errs, os.Symlink(version, dir+"/..next"), os.Rename(dir+"/..next", dir+"/..data"))
	for name := range contents {
		if err := os.Symlink("..data/"+name, filepath.Join(dir, name)); !errors.Is(err, os.ErrExist) {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}
