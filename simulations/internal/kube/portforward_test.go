//go:build linux

package kube

import (
	"io"
	"net"
	"net/http"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/streaming/pkg/httpstream"
	"k8s.io/streaming/pkg/httpstream/spdy"
)

// kubeletAPI returns the part of the kubelet's API that kubectl port-forward and exec need.
func (c *cluster) kubeletAPI() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("/exec/{namespace}/{name}/{container}", c.serveExec)
	mux.HandleFunc("/portForward/{namespace}/{name}", func(w http.ResponseWriter, r *http.Request) {
		p := lookUp[corev1.Pod](c.pods, r.PathValue("namespace"), r.PathValue("name"))
		if p == nil {
			http.NotFound(w, r)
			return
		}
		if _, err := httpstream.Handshake(r, w, []string{"portforward.k8s.io"}); err != nil {
			return // Handshake has responded
		}
		conn := spdy.NewResponseUpgrader().UpgradeResponse(w, r, func(s httpstream.Stream, replySent <-chan struct{}) error {
			go func() {
				<-replySent
				forward(s, p.Status.PodIP)
			}()
			return nil
		})
		if conn != nil {
			<-conn.CloseChan()
		}
	})
	return mux
}

// forward copies a data stream to and from the pod. It closes an error stream at once, so kubectl sees any failure as
// a closed connection.
func forward(s httpstream.Stream, addr string) {
	defer s.Close()
	if s.Headers().Get(corev1.StreamType) != corev1.StreamTypeData {
		return
	}
	conn, err := net.Dial("tcp", net.JoinHostPort(addr, s.Headers().Get(corev1.PortHeader)))
	if err != nil {
		return
	}
	go func() {
		_, _ = io.Copy(conn, s)
		_ = conn.Close()
	}()
	_, _ = io.Copy(s, conn)
}
