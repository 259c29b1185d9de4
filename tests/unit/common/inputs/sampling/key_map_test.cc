#include "common/inputs/sampling/key_map.h"

#include <gtest/gtest.h>

#include <map>

#include "common/base/random.h"

namespace dunlin::inputs {
namespace {

TEST(KeyMap, AgreesWithAMapEvenIfKeysCollide) {
  Random random(1);
  KeyMap<int> map;
  std::map<std::uint64_t, int> model;
  for (int step = 0; step < 20'000; ++step) {
    const std::uint64_t key = random.below(300) << (step % 2 == 0 ? 0 : 40);
    const int* const found = map.find(key);
    ASSERT_EQ(found != nullptr ? *found : -1, model.contains(key) ? model[key] : -1);
    if (random.below(2) == 0) map[key] = model[key] = step;
    if (random.below(500) == 0) {
      const auto is_odd = [](const auto& each) { return each.second % 2 == 1; };
      map.erase_if(is_odd);
      std::erase_if(model, is_odd);
    }
    if (random.below(3000) == 0) {
      map.clear();
      model.clear();
    }
    ASSERT_EQ(map.size(), model.size());
  }
}

}  // namespace
}  // namespace dunlin::inputs
