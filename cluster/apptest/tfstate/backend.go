package tfstate

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/meridian-kms/meridian/cluster/internal/tfguard"
)

var (
	// backendBlock matches a backend or cloud block, up to its first nested block's end, unless it is commented out.
	backendBlock    = regexp.MustCompile(`(?m)^(?:\s*terraform\s*\{)?\s*(?:backend\s+"(\w+)"|cloud)\s*\{[^}]*`)
	endpointSetting = regexp.MustCompile(`(?m)^\s*endpoints?\s*[={]|"endpoints?":\s*["{]`)
)

// checkBackends rejects a module with a remote state that the program can reach, because no Guard can lock that. Amazon
// S3 is out of its reach, like all of AWS, but a store at an endpoint of its own is not.
func checkBackends(dirs []string) error {
	for _, dir := range dirs {
		kind, settings := backendOf(dir)
		inAmazonS3 := kind == "s3" && !endpointSetting.MatchString(settings)
		if kind != "" && kind != "local" && !inAmazonS3 {
			return fmt.Errorf("%w, in the %.40q backend of %s. Each run starts with an empty server, so Terraform "+
				"would forget that state's resources: use a copy of the module without its backend block and its "+
				".terraform directory", tfguard.ErrUsersState, kind, dir)
		}
	}
	return nil
}

// backendOf returns the type and the settings of the backend that a module was initialized with. Before
// `terraform init`, it returns the declared one.
func backendOf(dir string) (kind, settings string) {
	var initialized struct {
		Backend struct {
			Type   string
			Config json.RawMessage
		}
	}
	text, _ := os.ReadFile(filepath.Join(dir, initFile))
	if json.Unmarshal(text, &initialized) == nil {
		return initialized.Backend.Type, string(initialized.Backend.Config)
	}

	for _, name := range configFiles(dir) {
		text, _ := os.ReadFile(filepath.Join(dir, name))
		match := backendBlock.FindStringSubmatch(string(text))
		if match == nil {
			continue
		}
		kind, settings = cmp.Or(match[1], "cloud"), match[0]
		if strings.Contains(name, "override.") { // it takes precedence
			break
		}
	}
	return kind, settings
}
