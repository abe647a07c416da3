package config

import (
	"encoding/base64"
	"fmt"
	"os"
	"strings"

	"github.com/rhumb-lb/rhumb/dnsserver/cookie"
	"github.com/rhumb-lb/rhumb/dnsserver/update"
	"github.com/rhumb-lb/rhumb/gossip/ring"
	"github.com/rhumb-lb/rhumb/regions/gateway/keyring"
)

// maxSecret bounds the size of key and token files.
const maxSecret = 4 << 10

// readLine reads a file that must contain exactly one line.
func readLine(file string) (string, error) {
	b, err := os.ReadFile(file)
	if err != nil {
		return "", err
	}
	line := strings.TrimSpace(strings.TrimPrefix(string(b), "\ufeff"))
	if line == "" || len(b) > maxSecret || strings.ContainsAny(line, "\r\n") {
		return "", fmt.Errorf("%s must contain exactly one line", file)
	}
	return line, nil
}

// readRing reads a file of gossip keys.
func readRing(file string) (ring.Ring, error) {
	b, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	if len(b) > maxSecret {
		return nil, fmt.Errorf("%s exceeds the key file limit of %d bytes", file, maxSecret)
	}
	r, err := ring.Parse(string(b))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	return r, nil
}

func readCookies(file string) (cookie.Secrets, error) { return readParsed(file, cookie.Parse) }

func readUpdateKeys(file string) ([]update.Key, error) { return readParsed(file, update.ParseKeys) }

func readParsed[T any](file string, parse func(text string) (T, error)) (parsed T, err error) {
	b, err := os.ReadFile(file)
	if err == nil && len(b) > maxSecret {
		err = fmt.Errorf("file exceeds %d bytes", maxSecret)
	}
	if err == nil {
		parsed, err = parse(string(b))
	}
	if err != nil {
		return parsed, fmt.Errorf("%s: %w", file, err)
	}
	return parsed, nil
}

// ReadPepper reads the file that agent.auth.pepper_file names.
func ReadPepper(file string) ([]byte, error) { return readKey(file, keyring.HashSize) }

// readKey reads a secret of size bytes, stored as one line of base64.
func readKey(file string, size int) ([]byte, error) {
	line, err := readLine(file)
	if err != nil {
		return nil, err
	}
	key, err := base64.StdEncoding.DecodeString(line)
	if err != nil || len(key) != size {
		return nil, fmt.Errorf("%s must contain %d bytes as one line of base64", file, size)
	}
	return key, nil
}
