package config

import (
	"encoding/base64"
	"fmt"

	"github.com/rhumb-lb/rhumb/dnsserver/cookie"
	"github.com/rhumb-lb/rhumb/dnsserver/update"
	"github.com/rhumb-lb/rhumb/gossip/ring"
	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/certificates/certseries"
	"github.com/rhumb-lb/rhumb/internal/files/userfile"
)

// readSecret returns the text of a file of keys.
func readSecret(file string) ([]byte, error) { return userfile.Read(file, userfile.MaxSecret) }

// ReadRing reads a file of gossip keys.
func ReadRing(file string) (ring.Ring, error) { return readParsed(file, ring.Parse) }

func readCookies(file string) (cookie.Secrets, error) { return readParsed(file, cookie.Parse) }

func readUpdateKeys(file string) ([]update.Key, error) { return readParsed(file, update.ParseKeys) }

func readParsed[T any](file string, parse func(text string) (T, error)) (parsed T, err error) {
	text, err := readSecret(file)
	if err != nil {
		return parsed, err
	}
	if parsed, err = parse(string(text)); err != nil {
		return parsed, fmt.Errorf("%s: %w", file, err)
	}
	return parsed, nil
}

// ReadPepper reads the file that agent.auth.pepper_file names, which has one line of base64.
func ReadPepper(file string) ([]byte, error) {
	line, err := userfile.ReadLine(file)
	if err != nil {
		return nil, err
	}
	key, err := base64.StdEncoding.DecodeString(line)
	if err != nil || len(key) != keyring.HashSize {
		return nil, fmt.Errorf("%s must contain %d bytes as one line of base64", file, keyring.HashSize)
	}
	return key, nil
}

// Series reads the private key, and the certificate or series of certificates.
func (t TLS) Series() (certseries.Series, error) {
	cert, err := userfile.ReadPEM(t.CertFile)
	if err != nil {
		return nil, err
	}
	key, err := userfile.ReadPEM(t.KeyFile)
	if err != nil {
		return nil, err
	}
	return certseries.Parse(cert, key)
}

// readIfSet reads the file of an optional setting.
func readIfSet[T any](file string, read func(file string) (T, error)) (content T, err error) {
	if file == "" {
		return content, nil
	}
	return read(file)
}
