// Package debian holds the files of the Debian package that rhumb service install needs too.
package debian

import "embed"

// Files are the units of rhumb run and rhumb serve, those that update their mirrors, and the description of their account.
//
//go:embed rhumb.service rhumb-serve.service rhumb-mirror.service rhumb-mirror.timer sysusers.conf
var Files embed.FS
