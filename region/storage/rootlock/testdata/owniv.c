// A PKCS #11 module that wraps SoftHSM but generates the AES-GCM IV itself. By default it writes the IV
// to the zeroed IV buffer, like CloudHSM. With -DAPPENDS it appends the IV to the ciphertext, like Luna
// in FIPS mode. With -DFORGETS it simulates a broken token that never returns the IV.
#include <dlfcn.h>
#include <string.h>
#include <sys/random.h>
#include "pkcs11go.h"

static CK_FUNCTION_LIST mine;
static CK_FUNCTION_LIST_PTR real;
static CK_BYTE iv[12];

static CK_RV encryptInit(CK_SESSION_HANDLE s, CK_MECHANISM_PTR m, CK_OBJECT_HANDLE k) {
	const CK_BYTE none[sizeof iv] = {0};
	CK_GCM_PARAMS *asked = m->pParameter, own = *asked;
	CK_MECHANISM other = *m;
#ifndef FORGETS
	if (asked->ulIvLen != sizeof iv || memcmp(asked->pIv, none, sizeof iv)) return CKR_MECHANISM_PARAM_INVALID;
#endif
	if (getrandom(iv, sizeof iv, 0) != sizeof iv) return CKR_GENERAL_ERROR;
	own.pIv = iv;
	other.pParameter = &own;
#if !defined(APPENDS) && !defined(FORGETS)
	memcpy(asked->pIv, iv, sizeof iv);
#endif
	return real->C_EncryptInit(s, &other, k);
}

#ifdef APPENDS
static CK_RV encrypt(CK_SESSION_HANDLE s, CK_BYTE_PTR in, CK_ULONG length, CK_BYTE_PTR out, CK_ULONG_PTR room) {
	if (out) *room -= sizeof iv;
	CK_RV rv = real->C_Encrypt(s, in, length, out, room);
	if (rv == CKR_OK && out) memcpy(out + *room, iv, sizeof iv);
	*room += sizeof iv;
	return rv;
}
#endif

CK_RV C_GetFunctionList(CK_FUNCTION_LIST_PTR_PTR list) {
	void *library = dlopen(SOFTHSM, RTLD_NOW | RTLD_LOCAL);
	if (!library) return CKR_GENERAL_ERROR;
	CK_RV rv = ((CK_C_GetFunctionList)dlsym(library, "C_GetFunctionList"))(&real);
	if (rv) return rv;
	mine = *real;
	mine.C_EncryptInit = encryptInit;
#ifdef APPENDS
	mine.C_Encrypt = encrypt;
#endif
	*list = &mine;
	return CKR_OK;
}
