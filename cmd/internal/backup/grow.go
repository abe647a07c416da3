package backup

import (
	"os"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/config"
	"github.com/rhumb-lb/rhumb/cmd/internal/home"
	"github.com/rhumb-lb/rhumb/cmd/internal/routesfile"
)

// ReadGrown adds a gateway's keys and routes to the files of a fleet's keys directory.
func ReadGrown(g home.Gateway, files map[string][]byte) (err error) {
	if home.IsFile(g.Keys) {
		if _, err := (config.Auth{KeysFile: g.Keys, PepperFile: g.Pepper}).LoadKeys(); err != nil {
			return err
		}
		for name, path := range map[string]string{home.KeysName: g.Keys, home.PepperName: g.Pepper} {
			if files[name], err = os.ReadFile(path); err != nil {
				return err
			}
		}
	}
	routes, err := routesfile.Load(g.Routes)
	if err != nil || len(routes) == 0 {
		return err
	}
	for i := range routes {
		routes[i].Follow(nil, home.Serve, time.Now())
	}
	files[ChangesName], err = EncodeChanges(routes)
	return err
}
