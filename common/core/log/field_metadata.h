#pragma once

#include <algorithm>

#include "common/base/text/utf8.h"
#include "dunlin/stream.h"

// The rules for the kind, label and states of a field.
namespace dunlin {

inline constexpr std::size_t kFieldLabelBytesMax = 64, kFieldStatesMax = 16,
                             kStateTextBytesMax = 32;

// Returns whether a text is short enough, and is UTF-8 without control characters.
inline bool is_label_text(std::string_view text, std::size_t bytes_max = kFieldLabelBytesMax) {
  return text.size() <= bytes_max && is_utf8(text) &&
         std::ranges::none_of(text, [](unsigned char c) { return c < ' ' || c == 0x7f; });
}

inline bool has_metadata(const Field& field) {
  return field.kind != FieldKind::unknown || !field.label.empty() || !field.states.empty();
}

inline Field without_metadata(const Field& field) {
  return {field.name, field.type, field.unit, field.decimals};
}

// Returns `invalid_argument` if the kind, label or states exceed their limits.
inline Result<void> check_metadata(const Field& field) {
  if (field.kind > FieldKind::state)
    return {Errc::invalid_argument, "only a gateway's metadata can call a field an amount"};
  if (!is_label_text(field.label))
    return {Errc::invalid_argument, "a label is one line of at most 64 bytes of UTF-8"};
  const auto fits = [&field](const StateName& state) {
    return !state.value.empty() && is_label_text(state.value, kStateTextBytesMax) &&
           !state.name.empty() && is_label_text(state.name, kStateTextBytesMax) &&
           std::ranges::count(field.states, state.value, &StateName::value) == 1;
  };
  if (field.states.size() <= kFieldStatesMax && std::ranges::all_of(field.states, fits)) return {};
  return {Errc::invalid_argument,
          "a field has at most 16 different states, whose values and names have 1 to 32 bytes"};
}

// Copies the unit, kind, label and states, except those that `from` leaves empty.
inline void merge_metadata(Field& to, const Field& from) {
  if (!from.unit.empty()) to.unit = from.unit;
  if (from.kind != FieldKind::unknown) to.kind = from.kind;
  if (!from.label.empty()) to.label = from.label;
  if (!from.states.empty()) to.states = from.states;
}

}  // namespace dunlin
