#include <charconv>
#include <nlohmann/json.hpp>

#include "common/query/aggregate.h"

namespace dunlin::query {

namespace {

// The seconds with one state.
class SecondsHeld final : public Accumulator {
 public:
  explicit SecondsHeld(const std::string& state)
      : state_(state),
        number_(state == "true"    ? 1
                : state == "false" ? 0
                                   : number_in_text(state)) {}

  void hold(const Datum& value, double micros) override {
    const bool is_text = value.kind == Datum::Kind::text;
    if (is_text ? value.text() == state_ : value.number() == number_) micros_ += micros;
  }
  Value finish() override { return micros_ / 1e6; }

 private:
  const std::string state_;
  const std::optional<double> number_;
  double micros_ = 0;
};

std::unique_ptr<Accumulator> make_seconds_held(const std::string& state) {
  return std::make_unique<SecondsHeld>(state);
}

// A JSON object with the seconds of each state.
class SecondsByState final : public Accumulator {
 public:
  void hold(const Datum& value, double micros) override {
    const auto [place, is_new] = micros_.try_emplace(name_of(value));
    place->second += micros;
    if (is_new) bytes += 80 + place->first.size();
  }
  Value finish() override {
    nlohmann::json seconds = nlohmann::json::object();
    for (const auto& [state, micros] : micros_) seconds[state] = micros / 1e6;
    return seconds.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace);
  }

 private:
  static std::string name_of(const Datum& value) {
    if (value.kind == Datum::Kind::text) return std::string(value.text());
    if (value.kind != Datum::Kind::real) return std::to_string(value.integer);
    char text[32];
    return {text, std::to_chars(text, text + sizeof text, value.real).ptr};
  }

  std::map<std::string, double> micros_;
};

Value seconds_with_a_value(const Held& held) {
  const double micros = held.micros + held.word_micros;
  return micros > 0 ? micros / 1e6 : Value();
}

}  // namespace

AggregateTypes duration_aggregates() {
  using enum AggregateType::Input;
  return {{.name = "duration",
           .title = "",
           .input = weighted,
           .of_held = seconds_with_a_value,
           .linear = false},
          {.name = "duration",
           .title = "",
           .input = states,
           .make = make_seconds_held,
           .linear = false,
           .argument = "STATE"},
          {.name = "durations",
           .title = "",
           .input = states,
           .make = make_accumulator<SecondsByState>,
           .linear = false}};
}

}  // namespace dunlin::query
