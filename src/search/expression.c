#include "search/expression.h"

#include <math.h>

#include "search/functions.h"
#include "search/scanner.h"
#include "search/text.h"

enum operation {
    OP_OR,
    OP_AND,
    OP_EQ,
    OP_NE,
    OP_LE,
    OP_GE,
    OP_LT,
    OP_GT,
    OP_ADD,
    OP_SUBTRACT,
    OP_MULTIPLY,
    OP_DIVIDE,
    OP_MODULO,
    OP_POWER,
    OP_NOT,
    OP_CASE,
    OP_CALL,
    OP_LITERAL,
    OP_PROPERTY,
};

enum { NOT_PRECEDENCE = 3, SIGN_PRECEDENCE = 7 };

/* In the order of enum operation. */
static const struct {
    const char *token;
    unsigned precedence;
} binary[] = {{"||", 1}, {"&&", 2}, {"==", 3}, {"!=", 3}, {"<=", 3}, {">=", 3}, {"<", 3},
              {">", 3},  {"+", 4},  {"-", 4},  {"*", 5},  {"/", 5},  {"%", 5},  {"^", 6}};

struct search_expression {
    enum operation operation;
    uint32_t count, property;
    struct search_expression **operands;
    struct search_value literal;
    const struct search_function *function;
};

struct parser {
    struct search_scanner s;
    search_property_fn *resolve;
    void *arg;
    uint32_t depth, terms;
};

static struct search_expression *parse(struct parser *p, unsigned precedence);

static struct search_expression *node_new(struct parser *p, enum operation operation)
{
    struct search_expression *x = search_alloc(p->s.arena, sizeof(*x));

    (void)search_within(p->s.error, SEARCH_LIMIT_EXPRESSION_TERMS, ++p->terms);
    x->operation = operation;
    return x;
}

static struct search_expression *with(struct parser *p, struct search_expression *x,
                                      struct search_expression *operand)
{
    *SEARCH_PUSH(p->s.arena, x->operands, x->count) = operand;
    return x;
}

static struct search_expression *literal(struct parser *p, struct search_value v)
{
    struct search_expression *x = node_new(p, OP_LITERAL);

    x->literal = v;
    return x;
}

static struct search_expression *parse_call(struct parser *p, struct slice name)
{
    static const struct search_function conditional = {.name = "case", .args_min = 3, .args_max = 3};
    struct search_expression *x = node_new(p, slice_ieq(name, conditional.name) ? OP_CASE : OP_CALL);

    x->function = x->operation == OP_CASE ? &conditional : search_function_find(name);
    if (x->function == NULL) {
        search_fail(p->s.error, "Unknown function name '%.*s'", SEARCH_QUOTE(name));
        return x;
    }
    scanner_expect(&p->s, "(");
    do
        with(p, x, parse(p, 0));
    while (scanner_accept(&p->s, ","));
    scanner_expect(&p->s, ")");
    if (x->count < x->function->args_min || x->count > x->function->args_max)
        search_fail(p->s.error, "Invalid number of arguments for function '%s'", x->function->name);
    return x;
}

static struct search_expression *parse_operand(struct parser *p)
{
    struct search_scanner *s = &p->s;
    struct search_expression *x;
    int c = scanner_peek(s);
    struct slice word;
    double number;

    if (scanner_accept(s, "(")) {
        x = parse(p, 0);
        scanner_expect(s, ")");
        return x;
    }
    if (scanner_accept(s, "!"))
        return with(p, node_new(p, OP_NOT), parse(p, NOT_PRECEDENCE));
    if (scanner_accept(s, "-") || scanner_accept(s, "+")) {
        x = with(p, node_new(p, c == '-' ? OP_SUBTRACT : OP_ADD), literal(p, search_number(0)));
        return with(p, x, parse(p, SIGN_PRECEDENCE));
    }
    if (scanner_accept(s, "@")) {
        x = node_new(p, OP_PROPERTY);
        x->property = p->resolve(p->arg, scanner_unescape(s, scanner_word(s)), s->error);
        return x;
    }
    if (c == '"' || c == '\'')
        return literal(p, search_string(scanner_unescape(s, scanner_quoted(s))));
    word = search_is_digit(c) || c == '.' ? scanner_number(s) : scanner_word(s);
    if (slice_to_double(word, &number))
        return literal(p, search_number(number));
    return slice_ieq(word, "null") ? node_new(p, OP_LITERAL) : parse_call(p, word);
}

/* Parses operators of at least this precedence. Only a power groups to the right. */
static struct search_expression *parse(struct parser *p, unsigned precedence)
{
    struct search_expression *x;

    if (!search_within(p->s.error, SEARCH_LIMIT_NESTING, ++p->depth))
        return NULL;
    x = parse_operand(p);
    for (unsigned op = 0; op < ARRAY_LEN(binary);) {
        if (binary[op].precedence >= precedence && scanner_accept(&p->s, binary[op].token)) {
            x = with(p, node_new(p, op), x);
            with(p, x, parse(p, binary[op].precedence + (op != OP_POWER)));
            op = 0;
        } else {
            op++;
        }
    }
    p->depth--;
    return x;
}

const struct search_expression *search_expression_parse(struct search_arena *arena, struct slice text,
                                                        search_property_fn *resolve, void *arg,
                                                        struct search_error *e)
{
    struct parser p = {.s = {text, 0, arena, e}, .resolve = resolve, .arg = arg};
    const struct search_expression *x = parse(&p, 0);

    if (scanner_peek(&p.s) != SCANNER_END)
        scanner_fail(&p.s, "Syntax error");
    return x;
}

/* ---- evaluation ---- */

static bool compare(enum operation op, struct search_value a, struct search_value b)
{
    double x, y;
    int order;

    if (a.type != b.type && search_value_to_number(a, &x) && search_value_to_number(b, &y))
        return compare(op, search_number(x), search_number(y));
    if (a.type != b.type)
        return op == OP_NE;
    order = search_value_order(a, b, false);
    if (order == 0)
        return op == OP_EQ || op == OP_LE || op == OP_GE;
    return op == OP_NE || (order < 0 ? op == OP_LT || op == OP_LE : op == OP_GT || op == OP_GE);
}

static struct search_value calculate(enum operation op, struct search_value a, struct search_value b,
                                     struct search_error *e)
{
    double x = 0, y = 0;

    if (a.type == SEARCH_NULL || b.type == SEARCH_NULL)
        return (struct search_value){0};
    if (!search_value_to_number(a, &x) || !search_value_to_number(b, &y))
        search_fail(e, "Could not convert value to a number");
    switch (op) {
    case OP_ADD:
        return search_number(x + y);
    case OP_SUBTRACT:
        return search_number(x - y);
    case OP_MULTIPLY:
        return search_number(x * y);
    case OP_DIVIDE:
        return search_number(x / y);
    case OP_MODULO:
        return search_number(fmod(x, y));
    default:
        return search_number(pow(x, y));
    }
}

static __attribute__((noinline)) struct search_value call(const struct search_expression *x,
                                                          const struct search_value *row,
                                                          struct search_arena *arena, struct search_meter *m)
{
    struct search_value few[4],
        *args = x->count <= ARRAY_LEN(few) ? few : search_alloc(arena, x->count * sizeof(*args));

    for (uint32_t i = 0; i < x->count; i++) {
        args[i] = search_evaluate(x->operands[i], row, arena, m);
        if (!search_meter_add(m, 8 + args[i].len / 4) ||
            (args[i].type == SEARCH_NULL && !x->function->takes_null))
            return (struct search_value){0};
    }
    return x->function->call(&(struct search_call){x->function, args, x->count, arena, m});
}

struct search_value search_evaluate(const struct search_expression *x, const struct search_value *row,
                                    struct search_arena *arena, struct search_meter *m)
{
    enum operation op = x->operation;
    struct search_value a, b;

    if (op == OP_LITERAL)
        return x->literal;
    if (op == OP_PROPERTY)
        return row[x->property];
    if (op == OP_CALL)
        return call(x, row, arena, m);
    a = search_evaluate(x->operands[0], row, arena, m);
    if (!search_meter_add(m, 2 + a.len / 64) || op == OP_NOT)
        return search_number(!search_value_is_true(a));
    if (op == OP_CASE)
        return search_evaluate(x->operands[search_value_is_true(a) ? 1 : 2], row, arena, m);
    if (op == (search_value_is_true(a) ? OP_OR : OP_AND))
        return search_number(op == OP_OR);
    b = search_evaluate(x->operands[1], row, arena, m);
    if (op <= OP_AND)
        return search_number(search_value_is_true(b));
    return op <= OP_GT ? search_number(compare(op, a, b)) : calculate(op, a, b, &m->error);
}
