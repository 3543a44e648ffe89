package clusterflags

import (
	"fmt"
	"slices"

	"github.com/spf13/pflag"

	"github.com/meridian-kms/meridian/cluster/operate"
)

// RejectEmpty returns a usage error if a parsed flag has an empty value, or a list with an empty item. Such a value
// usually comes from an unset shell variable, and would silently mean the default, such as no passphrase.
func RejectEmpty(flags *pflag.FlagSet) (err error) {
	flags.Visit(func(f *pflag.Flag) {
		values := []string{f.Value.String()}
		if list, ok := f.Value.(pflag.SliceValue); ok {
			values = list.GetSlice()
		}
		isEmpty := len(values) == 0 || slices.Contains(values, "")
		clearsCertificate := f.Name == "tls-certificate" || (f.Name == "tls-key" && flags.Changed("tls-certificate"))
		if isEmpty && !clearsCertificate {
			err = fmt.Errorf("%w: --%s must not be empty: give it a value, or omit the flag", operate.ErrUsage, f.Name)
		}
	})
	return err
}
