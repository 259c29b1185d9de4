#include "gateway/influxql/parser.h"

#include <algorithm>

#include "common/base/text/text.h"
#include "common/formats/text.h"
#include "gateway/influxql/lexer.h"

namespace dunlin::influxql {

namespace {

constexpr int kDepthMax = 64, kSubqueryDepthMax = 16;
constexpr std::size_t kTermsMax = 20'000, kStatementsMax = 500, kPatternsMax = 200;
constexpr std::size_t kParameterBytesMax = 1 << 20;  // of all uses together

// A name that is one of these words needs quotes.
constexpr std::string_view kReserved[] = {"and",    "as",      "by",    "from", "group", "into",
                                          "limit",  "offset",  "on",    "or",   "order", "select",
                                          "slimit", "soffset", "where", "with"};

struct Operator {
  std::string_view symbol;
  Op op;
  int precedence;
};
constexpr Operator kOperators[] = {
    {"or", Op::any, 1},        {"and", Op::all, 2},        {"=", Op::equal, 3},
    {"!=", Op::unequal, 3},    {"<>", Op::unequal, 3},     {"<", Op::less, 3},
    {"<=", Op::less_equal, 3}, {">", Op::greater, 3},      {">=", Op::greater_equal, 3},
    {"=~", Op::matches, 3},    {"!~", Op::matches_not, 3}, {"+", Op::add, 4},
    {"-", Op::subtract, 4},    {"|", Op::bit_or, 4},       {"^", Op::bit_xor, 4},
    {"*", Op::multiply, 5},    {"/", Op::divide, 5},       {"%", Op::modulo, 5},
    {"&", Op::bit_and, 5}};

constexpr const char* kNoContinuousQueries =
    "Dunlin has no continuous queries and no SELECT INTO; it keeps hourly rollups by itself, so "
    "query the measurement with GROUP BY time(1h) or more";
constexpr const char* kNoUsers = "make credentials with `dunlin token add` or `dunlin user add`";
constexpr const char* kNoSubscriptions =
    "Dunlin has no subscriptions; use a [[sink]], or GET /v1/readings";
constexpr const char* kNoInsight =
    "Dunlin does not have this statement; use `dunlin status`, /metrics, or SQL at POST /v1/sql";

// Maps the keyword of an unsupported statement to the advice in its error message.
constexpr std::pair<std::string_view, const char*> kInstead[] = {
    {"continuous", kNoContinuousQueries},
    {"user", kNoUsers},
    {"users", kNoUsers},
    {"password", kNoUsers},
    {"grant", kNoUsers},
    {"grants", kNoUsers},
    {"revoke", kNoUsers},
    {"subscription", kNoSubscriptions},
    {"subscriptions", kNoSubscriptions},
    {"explain", kNoInsight},
    {"kill", kNoInsight},
    {"queries", kNoInsight},
    {"stats", kNoInsight},
    {"diagnostics", kNoInsight},
    {"shard", kNoInsight},
    {"shards", kNoInsight}};

int height_of(const Expr& expr) {
  int height = 0;
  for (const Expr& arg : expr.args) height = std::max(height, height_of(arg));
  return height + 1;
}

class Parser {
 public:
  Parser(std::string_view query, const Parameters& parameters)
      : lexer_(query), parameters_(parameters) {}

  Result<std::vector<Statement>> statements() {
    std::vector<Statement> all;
    while (true) {
      while (take(";")) {
      }
      if (token().kind == Token::Kind::end) return all;
      if (all.size() == kStatementsMax) return fail("the query has more than 500 statements");
      DUNLIN_TRY(statement(all.emplace_back()));
      if (token().kind != Token::Kind::end) DUNLIN_TRY(expect(";"));
    }
  }

 private:
  const Token& token() const { return lexer_.token(); }
  // Returns the current symbol, or the current word in lower case, or else "".
  std::string word() const {
    const bool plain = token().kind == Token::Kind::word || token().kind == Token::Kind::symbol;
    return plain ? lower(token().text) : "";
  }
  bool take(std::string_view wanted) {
    if (word() != wanted) return false;
    lexer_.advance();
    return true;
  }
  Error fail(const std::string& what) const {
    return invalid("error parsing query: " + what + " at " + lexer_.position());
  }
  Error expected(std::string what) const {
    if (token().kind == Token::Kind::bad) return fail(token().text);
    const std::string quoted = formats::excerpt(token().text);
    const std::string found = token().kind == Token::Kind::end ? "EOF"
                              : word().empty() || !quoted.ends_with('"')
                                  ? quoted
                                  : quoted.substr(1, quoted.size() - 2);
    return fail("found " + found + ", expected " + what);
  }
  Result<void> expect(std::string_view wanted) {
    if (take(wanted)) return {};
    std::string shown(wanted);
    for (char& c : shown) c = c >= 'a' && c <= 'z' ? static_cast<char>(c - 'a' + 'A') : c;
    return expected(shown);
  }
  // Returns the error for a statement that we lack, if the current word belongs to one.
  std::optional<Error> lacking() const {
    for (const auto& [start, instead] : kInstead) {
      if (word() == start) return Error{Errc::unsupported, instead};
    }
    return std::nullopt;
  }
  Result<void> count_term() {
    if (++terms_ > kTermsMax) return fail("the query has more than 20000 terms");
    return {};
  }

  bool at_name() const {
    return token().kind == Token::Kind::quoted ||
           (token().kind == Token::Kind::word && std::ranges::count(kReserved, word()) == 0);
  }
  Result<std::string> name() {
    if (!at_name()) return expected("identifier");
    DUNLIN_TRY(count_term());
    std::string text = token().text;
    lexer_.advance();
    return text;
  }

  Result<std::shared_ptr<const Pattern>> pattern() {
    if (word() != "/") return expected("regex");
    DUNLIN_TRY(count_term());
    const std::optional<std::string> text = lexer_.take_pattern();
    if (!text) return fail("the regular expression does not end");
    Result<Pattern> compiled = Pattern::compile(*text);
    if (!compiled.ok()) return fail(compiled.error().context);
    if (compiled->literals() == nullptr && ++patterns_ > kPatternsMax)
      return fail("the query has more than 200 regular expressions");
    return std::make_shared<const Pattern>(*std::move(compiled));
  }

  // ---- statements ----

  Result<void> statement(Statement& out) {
    if (take("select")) return select(out);
    if (take("show")) return show(out);
    if (word() == "from" || word() == "import") {
      return {Errc::unsupported,
              "Dunlin has no Flux; use InfluxQL, such as SELECT * FROM m, or SQL at POST /v1/sql"};
    }
    const bool creates = take("create");
    if (creates && take("database")) {
      out.kind = Statement::Kind::create_database;
      DUNLIN_ASSIGN(out.database, name());
      if (!take("with")) return {};
      out.kind = Statement::Kind::create_policy;
      out.makes_default = true;
      if (word() != "name") DUNLIN_TRY(policy_options(out));
      DUNLIN_ASSIGN(out.policy, take("name") ? name() : std::string("autogen"));
      return check_policy(out);
    }
    if (creates && take("retention")) return policy(Statement::Kind::create_policy, out);
    if (!creates && take("delete")) return deletion(Statement::Kind::remove, out);
    if (!creates && take("drop")) return drop(out);
    const bool alters = !creates && take("alter");
    if (alters && take("retention")) return policy(Statement::Kind::alter_policy, out);
    if (!creates && !alters) take("set");
    return lacking().value_or(
        expected(creates ? "DATABASE" : "SELECT, DELETE, SHOW, CREATE, DROP"));
  }

  Result<void> policy(Statement::Kind kind, Statement& out) {
    out.kind = kind;
    DUNLIN_TRY(expect("policy"));
    DUNLIN_ASSIGN(out.policy, name());
    DUNLIN_TRY(expect("on"));
    DUNLIN_ASSIGN(out.database, name());
    if (kind == Statement::Kind::create_policy && word() != "duration") return expected("DURATION");
    if (kind != Statement::Kind::drop_policy) DUNLIN_TRY(policy_options(out));
    return check_policy(out);
  }

  Result<void> check_policy(const Statement& parsed) const {
    if (parsed.database.empty() || parsed.policy.empty() ||
        (parsed.database + parsed.policy).find('/') != std::string::npos)
      return fail("the name of a database or a retention policy is empty, or has a slash");
    if (parsed.policy == "default")
      return fail("\"default\" stands for whichever retention policy is the default; use its name");
    return {};
  }

  // Parses at least one option. Replication and shards have no effect.
  Result<void> policy_options(Statement& out) {
    for (bool first = true;; first = false) {
      if (take("duration")) {
        DUNLIN_ASSIGN(out.duration, policy_duration());
      } else if (take("shard")) {
        DUNLIN_TRY(expect("duration"));
        DUNLIN_TRY(policy_duration());
      } else if (std::int64_t copies = 0; word() == "replication") {
        DUNLIN_TRY(count("replication", copies));
      } else if (take("default")) {
        out.makes_default = true;
      } else {
        return first ? expected("DURATION, REPLICATION, SHARD, DEFAULT") : Result<void>();
      }
    }
  }

  Result<std::int64_t> policy_duration() {
    if (take("inf")) return std::int64_t{0};
    if (token().kind != Token::Kind::duration) return expected("duration");
    const std::int64_t nanos = token().value.integer;
    lexer_.advance();
    return nanos;
  }

  Result<void> drop(Statement& out) {
    if (take("retention")) return policy(Statement::Kind::drop_policy, out);
    if (take("series")) return deletion(Statement::Kind::drop_series, out);
    if (take("measurement")) {
      out.kind = Statement::Kind::drop_measurement;
      DUNLIN_ASSIGN(out.sources.emplace_back().name, name());
      return {};
    }
    if (!take("database")) return lacking().value_or(expected("DATABASE, MEASUREMENT, SERIES"));
    out.kind = Statement::Kind::drop_database;
    DUNLIN_ASSIGN(out.database, name());
    // An empty name would stand for the database of the request.
    return out.database.empty() ? fail("the name of the database is empty") : Result<void>();
  }

  Result<void> deletion(Statement::Kind kind, Statement& out) {
    out.kind = kind;
    if (word() != "from" && word() != "where") return expected("FROM, WHERE");
    if (take("from")) DUNLIN_TRY(sources(out));
    for (const Source& each : out.sources) {
      if (!each.database.empty() || !each.policy.empty())
        return fail("a deletion cannot name a database or a retention policy");
    }
    return condition(out);
  }

  Result<void> select(Statement& out, int depth = 0) {
    if (depth > kSubqueryDepthMax) return fail("the subqueries are nested too deeply");
    do {
      DUNLIN_ASSIGN(Expr expr, expression(0));
      out.columns.push_back({std::move(expr)});
      if (!take("as")) continue;
      DUNLIN_ASSIGN(out.columns.back().alias, name());
    } while (take(","));
    if (word() == "into") return {Errc::unsupported, kNoContinuousQueries};
    DUNLIN_TRY(expect("from"));
    DUNLIN_TRY(sources(out, depth));
    DUNLIN_TRY(condition(out));
    DUNLIN_TRY(dimensions(out));
    if (take("fill")) DUNLIN_TRY(fill(out));
    if (take("order")) {
      DUNLIN_TRY(expect("by"));
      if (at_name() && lower(token().text) == "time") {
        lexer_.advance();
      } else if (word() != "asc" && word() != "desc") {
        return fail("only ORDER BY time is supported; SQL at POST /v1/sql sorts by anything");
      }
      out.has_order = true;
      out.descending = !take("asc") && take("desc");
    }
    DUNLIN_TRY(limits(out));
    DUNLIN_TRY(count("slimit", out.series_limit));
    DUNLIN_TRY(count("soffset", out.series_offset));
    return take("tz") ? zone(out) : Result<void>();
  }

  Result<void> show(Statement& out) {
    using enum Statement::Kind;
    if (take("databases")) {
      out.kind = show_databases;
      return {};
    }
    if (take("retention")) {
      out.kind = show_policies;
      DUNLIN_TRY(expect("policies"));
    } else if (take("measurements")) {
      out.kind = show_measurements;
    } else if (take("measurement")) {
      out.kind = show_measurements;
      DUNLIN_TRY(cardinality(out));
    } else if (take("series")) {
      out.kind = show_series;
    } else if (word() == "field" || word() == "tag") {
      out.kind = word() == "tag" ? show_tag_keys : show_field_keys;
      lexer_.advance();
      if (out.kind == show_tag_keys && take("values")) {
        out.kind = show_tag_values;
      } else if (take("key")) {
        DUNLIN_TRY(cardinality(out));
      } else if (!take("keys")) {
        return expected(out.kind == show_tag_keys ? "KEY, KEYS, VALUES" : "KEY, KEYS");
      }
    } else {
      return lacking().value_or(expected("DATABASES, FIELD, MEASUREMENTS, RETENTION, SERIES, TAG"));
    }
    if ((out.kind == show_series || out.kind == show_tag_values) &&
        (word() == "exact" || word() == "cardinality"))
      DUNLIN_TRY(cardinality(out));
    if (take("on")) {
      DUNLIN_ASSIGN(out.database, name());
    }
    if (out.kind == show_policies) return {};
    if (out.kind == show_measurements && take("with")) {
      DUNLIN_TRY(expect("measurement"));
      if (!take("=~")) DUNLIN_TRY(expect("="));
      DUNLIN_TRY(source(out.sources.emplace_back()));
    }
    if ((out.counts || out.kind != show_measurements) && take("from")) DUNLIN_TRY(sources(out));
    if (out.kind == show_tag_values) DUNLIN_TRY(keys(out));
    if (out.counts || out.kind != show_field_keys) DUNLIN_TRY(condition(out));
    if (out.counts) DUNLIN_TRY(dimensions(out));
    return limits(out);
  }

  // ---- clauses ----

  Result<void> cardinality(Statement& out) {
    out.counts = true;
    out.exact = take("exact");
    return expect("cardinality");
  }

  Result<void> dimensions(Statement& out) {
    if (!take("group")) return {};
    DUNLIN_TRY(expect("by"));
    do {
      DUNLIN_ASSIGN(out.dimensions.emplace_back(), expression(0));
    } while (take(","));
    return {};
  }

  Result<void> sources(Statement& out, int depth = 0) {
    do {
      if (out.kind == Statement::Kind::select && take("(")) {
        DUNLIN_TRY(expect("select"));
        DUNLIN_TRY(select(out.subqueries.emplace_back(), depth + 1));
        DUNLIN_TRY(expect(")"));
      } else {
        DUNLIN_TRY(source(out.sources.emplace_back()));
      }
    } while (take(","));
    return {};
  }

  // Parses [[database.]policy.]measurement, where the policy may be empty.
  Result<void> source(Source& out) {
    for (int part = 0;; ++part) {
      if (word() == "/") {
        DUNLIN_ASSIGN(out.pattern, pattern());
        return {};
      }
      if (part != 1 || word() != ".") {
        DUNLIN_ASSIGN(out.name, name());
      }
      if (part == 2 || !take(".")) return {};
      out.database = std::exchange(out.policy, std::exchange(out.name, {}));
    }
  }

  Result<void> condition(Statement& out) {
    if (!take("where")) return {};
    DUNLIN_ASSIGN(out.condition, expression(0));
    return {};
  }

  Result<void> keys(Statement& out) {
    DUNLIN_TRY(expect("with"));
    DUNLIN_TRY(expect("key"));
    out.other_keys = word() == "!=" || word() == "<>" || word() == "!~";
    if (take("=~") || take("!~")) {
      DUNLIN_ASSIGN(out.key_pattern, pattern());
      return {};
    }
    const bool list = take("in");
    if (!list && !take("=") && !take("!=") && !take("<>")) return expected("IN, =, =~");
    if (list) DUNLIN_TRY(expect("("));
    do {
      DUNLIN_ASSIGN(out.keys.emplace_back(), name());
    } while (list && take(","));
    return list ? expect(")") : Result<void>();
  }

  Result<void> fill(Statement& out) {
    DUNLIN_TRY(expect("("));
    if (take("none")) {
      out.fill = Fill::none;
    } else if (take("previous")) {
      out.fill = Fill::previous;
    } else if (take("linear")) {
      out.fill = Fill::linear;
    } else if (!take("null")) {
      DUNLIN_ASSIGN(const Expr number, operand(0));
      if (number.kind != Expr::Kind::literal || !number.value.is_number())
        return fail("fill() takes null, none, previous, linear or a number");
      out.fill = Fill::number;
      out.fill_value = number.value;
    }
    return expect(")");
  }

  Result<void> count(std::string_view keyword, std::int64_t& out) {
    if (!take(keyword)) return {};
    if (token().kind != Token::Kind::number && token().kind != Token::Kind::parameter)
      return expected("integer");
    DUNLIN_ASSIGN(const Expr number, operand(0));
    if (number.value.kind != Type::integer || number.value.integer < 0)
      return fail("a limit or an offset must be a whole number");
    out = number.value.integer;
    return {};
  }

  Result<void> limits(Statement& out) {
    DUNLIN_TRY(count("limit", out.limit));
    return count("offset", out.offset);
  }

  Result<void> zone(Statement& out) {
    DUNLIN_TRY(expect("("));
    DUNLIN_ASSIGN(const Expr zone_name, operand(0));
    if (zone_name.kind != Expr::Kind::text) return fail("tz() takes a text in single quotes");
    Result<TimeZone> found = TimeZone::from(zone_name.text == "Local" ? "local" : zone_name.text);
    if (!found.ok()) return fail(found.error().context);
    out.zone = *std::move(found);
    return expect(")");
  }

  // ---- expressions ----

  Result<Expr> expression(int depth, int precedence = 1) {
    DUNLIN_ASSIGN(Expr left, operand(depth));
    while (true) {
      const auto found = std::ranges::find(kOperators, word(), &Operator::symbol);
      if (found == std::end(kOperators) || found->precedence < precedence) return left;
      lexer_.advance();
      DUNLIN_ASSIGN(Expr right, expression(depth + 1, found->precedence + 1));
      if ((found->op == Op::matches || found->op == Op::matches_not) &&
          right.kind != Expr::Kind::pattern)
        return fail("a regular expression such as /^a/ must follow =~ and !~");
      // A long list of ANDs or ORs is one node, so that it is not deep.
      if (found->op < Op::all || left.kind != Expr::Kind::operation || left.op != found->op) {
        if (depth + height_of(left) > kDepthMax) return fail("the expression is nested too deeply");
        Expr operation{.kind = Expr::Kind::operation, .op = found->op};
        operation.args.push_back(std::move(left));
        left = std::move(operation);
      }
      left.args.push_back(std::move(right));
    }
  }

  Result<Expr> operand(int depth) {
    if (depth > kDepthMax) return fail("the expression is nested too deeply");
    DUNLIN_TRY(count_term());
    if (take("(")) {
      DUNLIN_ASSIGN(Expr inner, expression(depth + 1));
      DUNLIN_TRY(expect(")"));
      return inner;
    }
    if (take("+")) return operand(depth + 1);
    if (take("-")) return negated(depth + 1);
    if (take("*")) return with_cast({.kind = Expr::Kind::wildcard});
    Expr out;
    if (word() == "/") {
      out.kind = Expr::Kind::pattern;
      DUNLIN_ASSIGN(out.pattern, pattern());
      return out;
    }
    if (word() == "true" || word() == "false") {
      out.value = Datum::of_boolean(word() == "true");
    } else if (at_name()) {
      return name_or_call(depth);
    } else if (token().kind == Token::Kind::text) {
      out = {.kind = Expr::Kind::text, .text = token().text};
    } else if (token().kind == Token::Kind::number) {
      out.value = token().value;
    } else if (token().kind == Token::Kind::duration) {
      out = {.kind = Expr::Kind::duration, .value = token().value};
    } else if (token().kind == Token::Kind::parameter) {
      const auto found = parameters_.find(token().text);
      if (found == parameters_.end())
        return fail("missing parameter: " + formats::excerpt(token().text));
      parameter_bytes_ += found->second.text.size();
      if (parameter_bytes_ > kParameterBytesMax) return fail("the parameters are too long");
      out = found->second;
    } else {
      return expected("identifier, string, number, bool");
    }
    lexer_.advance();
    return out;
  }

  Result<Expr> negated(int depth) {
    DUNLIN_ASSIGN(Expr inner, operand(depth));
    if (inner.value.kind == Type::real) {
      inner.value.real = -inner.value.real;
      return inner;
    }
    if (inner.value.kind == Type::integer) {
      inner.value.integer =
          static_cast<std::int64_t>(0 - static_cast<std::uint64_t>(inner.value.integer));
      return inner;
    }
    Expr product{.kind = Expr::Kind::operation, .op = Op::multiply};
    product.args.push_back({.value = Datum::of_integer(-1)});
    product.args.push_back(std::move(inner));
    return product;
  }

  Result<Expr> name_or_call(int depth) {
    const bool distinct = word() == "distinct";
    Expr out{.kind = Expr::Kind::name};
    DUNLIN_ASSIGN(out.text, name());
    const bool has_list = take("(");
    if (!has_list && !distinct) {
      while (take(".")) {
        DUNLIN_ASSIGN(const std::string part, name());
        out.text += "." + part;
      }
      if (out.text == "_tagKey") return fail("_tagKey is not supported; use WITH KEY");
      return with_cast(std::move(out));
    }
    out.kind = Expr::Kind::call;
    out.text = lower(out.text);
    if (!has_list) {
      DUNLIN_ASSIGN(out.args.emplace_back(), operand(depth + 1));
      return out;
    }
    if (take(")")) return out;
    do {
      DUNLIN_ASSIGN(out.args.emplace_back(), expression(depth + 1));
    } while (take(","));
    DUNLIN_TRY(expect(")"));
    return out;
  }

  Result<Expr> with_cast(Expr expr) {
    constexpr std::pair<std::string_view, Cast> kCasts[] = {
        {"field", Cast::field},     {"tag", Cast::tag},     {"float", Cast::real},
        {"integer", Cast::integer}, {"string", Cast::text}, {"boolean", Cast::boolean}};
    if (!take("::")) return expr;
    for (const auto& [type, cast] : kCasts) {
      if ((expr.kind == Expr::Kind::wildcard && cast > Cast::tag) || !take(type)) continue;
      expr.cast = cast;
      return expr;
    }
    return expected(expr.kind == Expr::Kind::wildcard
                        ? "field, tag"
                        : "float, integer, string, boolean, field, tag");
  }

  Lexer lexer_;
  const Parameters& parameters_;
  std::size_t terms_ = 0, patterns_ = 0, parameter_bytes_ = 0;
};

}  // namespace

Result<std::vector<Statement>> parse(std::string_view query, const Parameters& parameters) {
  return Parser(query, parameters).statements();
}

}  // namespace dunlin::influxql
