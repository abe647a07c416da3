//go:build linux

package kube

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/simulations/demo/client"
	"github.com/rhumb-lb/rhumb/simulations/demo/process"
)

var (
	tools  = flag.String("tools", "", "the `folder` that setup has filled; without it the test is skipped")
	rhumb  = flag.String("rhumb", "", "the rhumb `binary` under test")
	triton = flag.String("triton", "", "the `folder` of a real Triton")
	quiet  = flag.Duration("quiet", 10*time.Minute, "the `time` for which a healthy fleet must raise no alert")
)

// sandboxed is set in the environment of the test's second process.
const sandboxed = "KUBE_TEST_SANDBOXED"

// TestMain runs the test again as the first process of new PID, mount and network namespaces. However that process
// ends, the kernel then removes every process, mount, address and firewall rule that the test has created.
func TestMain(m *testing.M) {
	flag.Parse()
	if *tools == "" || os.Getenv(sandboxed) != "" && os.Getpid() == 1 {
		os.Exit(m.Run())
	}
	cmd := exec.Command("/proc/self/exe", os.Args[1:]...)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	// The environment is built anew so that no kubeconfig, proxy or RHUMB_ setting of the user applies.
	path := filepath.Dir(*rhumb)
	for _, program := range []string{"etcd", "helm", "kube-apiserver", "kubectl", "prometheus"} {
		path += ":" + filepath.Join(*tools, program, "bin")
	}
	cmd.Env = []string{sandboxed + "=1", "PATH=" + path + ":/usr/sbin:/usr/bin:/sbin:/bin"}
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags:   syscall.CLONE_NEWPID | syscall.CLONE_NEWNET,
		Unshareflags: syscall.CLONE_NEWNS, // unlike Cloneflags, this also makes all mounts private
		Pdeathsig:    syscall.SIGKILL,
	}
	if err := cmd.Run(); err != nil {
		if errors.Is(err, syscall.EPERM) {
			fmt.Fprintln(os.Stderr, "cannot create namespaces: run make suite NAME=kube as root, in a container with --privileged")
		} else {
			fmt.Fprintln(os.Stderr, err)
		}
		os.Exit(1)
	}
}

// enterSandbox prepares the namespaces. Afterwards the home and working directory is an empty file system in memory,
// and the folder logs in it leads to a folder that outlives the test.
func enterSandbox(t *testing.T) {
	logs, home := filepath.Join(*tools, "logs", "kube", t.Name()), filepath.Join(*tools, "kube-home")
	check(t, os.RemoveAll(logs))
	sh(t, `mkdir -p "$1" "$2" /run/netns
		mount -t proc proc /proc
		mount -t tmpfs tmpfs /run/netns
		mount -t tmpfs tmpfs /dev/shm
		mount -t tmpfs -o mode=755 tmpfs "$2"
		ln -s "$1" "$2/logs"
		ip link set lo up
		echo 1 > /proc/sys/net/ipv4/ip_forward
		# Only this namespace's own packets use table 100, which holds the routes to pods. The test and
		# Prometheus can therefore reach every pod, but the clusters cannot reach each other's pods.
		ip rule add iif lo lookup 100`, logs, home)
	t.Chdir(home)
	t.Setenv("HOME", home)
	t.Setenv("TMPDIR", home)
	t.Logf("logs are in %s", logs)
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func writeFile(t *testing.T, name, text string) {
	t.Helper()
	check(t, os.MkdirAll(filepath.Dir(name), 0o755))
	check(t, os.WriteFile(name, []byte(text), 0o644))
}

// runScript runs a bash script with arguments and returns its output, which an error also includes.
func runScript(ctx context.Context, script string, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, "bash", append([]string{"-euo", "pipefail", "-c", script, "bash"}, args...)...)
	cmd.WaitDelay = time.Second // a background job of the script may keep the output open
	out, err := cmd.CombinedOutput()
	if err != nil && !errors.Is(err, exec.ErrWaitDelay) {
		return string(out), fmt.Errorf("%s %q: %w\n%s", script, args, err, out)
	}
	return string(out), nil
}

// sh is like runScript, but ends the test if the script fails.
func sh(t *testing.T, script string, args ...string) string {
	t.Helper()
	out, err := runScript(t.Context(), script, args...)
	check(t, err)
	return out
}

// startDaemon runs a program until the sandbox ends. The test fails if the program exits earlier.
func startDaemon(t *testing.T, name, program string, args ...string) {
	t.Helper()
	p := &process.Process{
		Name: name, Bin: program, Args: args, Log: filepath.Join("logs", name+".log"),
		Failed: func(s *process.Stray) { t.Error(s) },
	}
	check(t, p.Start())
	t.Cleanup(func() { _ = p.Kill() }) // an earlier exit has been reported already
}

// await calls condition every second until it returns nil, and ends the test with its last error after the timeout.
func await(t *testing.T, timeout time.Duration, condition func() error) {
	t.Helper()
	for deadline := time.Now().Add(timeout); ; client.Pause(t.Context(), time.Second) {
		err := condition()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("after %v: %v", timeout, err)
		}
	}
}

// awaitScript is await for a script that must succeed.
func awaitScript(t *testing.T, timeout time.Duration, script string, args ...string) {
	t.Helper()
	await(t, timeout, func() error {
		_, err := runScript(t.Context(), script, args...)
		return err
	})
}
