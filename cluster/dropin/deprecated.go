package dropin

// Folder is the former name of [InitDir].
//
// Deprecated: Use [InitDir].
const Folder = InitDir
