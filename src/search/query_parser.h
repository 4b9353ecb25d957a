/* What the parsers of operators and words (query_parse.c) and of ranges and vectors (query_parse_range.c) share. */
#ifndef GM_SEARCH_QUERY_PARSER_H
#define GM_SEARCH_QUERY_PARSER_H

#include "search/query.h"
#include "search/scanner.h"

struct query_parser {
    struct search_scanner s;
    struct search_query *q;
    struct query_fields fields; /* that apply here */
    uint32_t depth;
    uint64_t substituted; /* bytes of parameters */
    struct buf word;
};

struct query_node *query_parser_node(struct query_parser *p, enum query_kind kind);
struct slice query_parse_param(struct query_parser *p); /* "$name"; returns its value */
/* "@a|b" sets p->fields. In dialect 1 an unknown field is left out. */
void query_parse_fields(struct query_parser *p);
/* Fails unless all current fields have this type. */
bool query_fields_are(struct query_parser *p, enum search_field_type type);

struct query_node *query_parse_range(struct query_parser *p);      /* between square brackets */
struct query_node *query_parse_comparison(struct query_parser *p); /* ">= 1" */
struct query_node *query_parse_knn(struct query_parser *p);        /* between square brackets */
void query_parse_attributes(struct query_parser *p,
                            struct query_node *n); /* "=> {$name: value}", if present */

#endif
