package cli

import (
	"slices"
	"testing"
)

func TestInitScriptsUseTheEndpointDespiteTheUsersSettings(t *testing.T) {
	const ignoreEndpoints = "AWS_IGNORE_CONFIGURED_ENDPOINT_URLS"
	user := map[string]string{ignoreEndpoints: "true", "HOME": t.TempDir()}
	a := &app{env: func(name string) string { return user[name] }}

	env := a.initScriptEnv(new(serveFlags), "http://127.0.0.1:1", "us-east-1")
	if !slices.Contains(env, [2]string{ignoreEndpoints, "false"}) {
		t.Errorf("scripts get %q, want %s=false among them", env, ignoreEndpoints)
	}
}
