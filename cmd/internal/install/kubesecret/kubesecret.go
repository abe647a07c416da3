// Package kubesecret stores files in a Kubernetes Secret.
package kubesecret

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"net/url"
	"os"
	"time"
)

const (
	accountDir = "/var/run/secrets/kubernetes.io/serviceaccount/"
	timeout    = 30 * time.Second
)

// Client calls a cluster's API server.
type Client struct {
	server string
	token  string
	http   *http.Client
}

// InCluster returns a client that uses the ServiceAccount of this process's pod.
func InCluster() (*Client, error) {
	host := os.Getenv("KUBERNETES_SERVICE_HOST")
	if host == "" {
		return nil, errors.New("KUBERNETES_SERVICE_HOST is not set")
	}
	token, tokenErr := os.ReadFile(accountDir + "token")
	ca, caErr := os.ReadFile(accountDir + "ca.crt")
	if err := errors.Join(tokenErr, caErr); err != nil {
		return nil, err
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca) // without one, no server is trusted
	return &Client{
		server: "https://" + net.JoinHostPort(host, os.Getenv("KUBERNETES_SERVICE_PORT")),
		token:  string(bytes.TrimSpace(token)),
		http:   &http.Client{Timeout: timeout, Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}},
	}, nil
}

// Create creates a Secret with the files of a directory. If the Secret exists, it changes nothing and returns false.
func (c *Client) Create(ctx context.Context, namespace, name string, dir fs.FS) (created bool, err error) {
	secret, err := encode(name, dir)
	if err != nil {
		return false, err
	}
	target := c.server + "/api/v1/namespaces/" + url.PathEscape(namespace) + "/secrets"
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, target, bytes.NewReader(secret))
	if err != nil {
		return false, err
	}
	request.Header.Set("Authorization", "Bearer "+c.token)
	request.Header.Set("Content-Type", "application/json")
	response, err := c.http.Do(request)
	if err != nil {
		return false, err
	}
	defer func() { _ = response.Body.Close() }()
	if response.StatusCode == http.StatusCreated {
		return true, nil
	}
	var refusal struct{ Reason, Message string }
	_ = json.NewDecoder(response.Body).Decode(&refusal) // the status alone is an error too
	if refusal.Reason == "AlreadyExists" {
		return false, nil
	}
	return false, fmt.Errorf("create the Secret %s/%s: %s: %s", namespace, name, response.Status, refusal.Message)
}

func encode(name string, dir fs.FS) ([]byte, error) {
	files, err := fs.ReadDir(dir, ".")
	if err != nil {
		return nil, err
	}
	data := map[string][]byte{}
	for _, file := range files {
		data[file.Name()], err = fs.ReadFile(dir, file.Name())
		if err != nil {
			return nil, err
		}
	}
	return json.Marshal(map[string]any{"apiVersion": "v1", "kind": "Secret", "metadata": map[string]string{"name": name}, "data": data})
}
