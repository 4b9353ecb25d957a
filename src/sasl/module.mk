noinst_LIBRARIES += libsasl.a
libsasl_a_SOURCES = %D%/base64.c %D%/base64.h %D%/sasl.c %D%/sasl.h %D%/scram.c %D%/scram.h %D%/jwt.c %D%/jwt.h
libsasl_a_SOURCES += %D%/oidc.c %D%/oidc.h %D%/token_claims.c %D%/token_claims.h %D%/token_scopes.c %D%/token_scopes.h
