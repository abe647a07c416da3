//go:build linux

package kube

import (
	"encoding/json"
	"net/http"
	"os/exec"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/streaming/pkg/httpstream"
	"k8s.io/streaming/pkg/httpstream/spdy"
)

// serveExec runs rhumb, the image's only program, in a container. It supports no terminal.
func (c *cluster) serveExec(w http.ResponseWriter, r *http.Request) {
	p, found := c.running.Load(r.PathValue("namespace") + "/" + r.PathValue("name"))
	command := r.URL.Query()["command"]
	if !found || slices.Index(command, "rhumb") != 0 {
		http.NotFound(w, r)
		return
	}
	if _, err := httpstream.Handshake(r, w, []string{"v4.channel.k8s.io"}); err != nil {
		return // Handshake has responded
	}
	streamCount := 3 // the result, the output and the errors
	if r.URL.Query().Get(corev1.ExecStdinParam) == "1" {
		streamCount++
	}
	opened := make(chan httpstream.Stream, streamCount)
	conn := spdy.NewResponseUpgrader().UpgradeResponse(w, r, func(s httpstream.Stream, replySent <-chan struct{}) error {
		go func() {
			<-replySent
			opened <- s
		}()
		return nil
	})
	if conn == nil {
		return
	}
	defer conn.Close()
	streams := map[string]httpstream.Stream{}
	for range streamCount {
		s := <-opened
		streams[s.Headers().Get(corev1.StreamType)] = s
	}
	cmd := exec.CommandContext(c.t.Context(), "env", slices.Concat(p.(*pod).enter, command[1:])...)
	cmd.Stdin = streams[corev1.StreamTypeStdin]
	cmd.Stdout = streams[corev1.StreamTypeStdout]
	cmd.Stderr = streams[corev1.StreamTypeStderr]
	result := metav1.Status{Status: metav1.StatusSuccess}
	if err := cmd.Run(); err != nil {
		result = metav1.Status{Status: metav1.StatusFailure, Message: err.Error()}
	}
	_ = json.NewEncoder(streams[corev1.StreamTypeError]).Encode(result) // kubectl has left
}
