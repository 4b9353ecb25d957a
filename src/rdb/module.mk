noinst_LIBRARIES += librdb.a
librdb_a_SOURCES = %D%/crc64.c %D%/crc64.h %D%/file_read.c %D%/decode.h %D%/lzf.c %D%/lzf.h %D%/packed_encodings.c %D%/rdb.h %D%/stream.c %D%/stream.h %D%/value.c %D%/write.c
librdb_a_SOURCES += %D%/module_fields.c %D%/module_fields.h
