-- The button Pin of the console writes such rows. A query has the parameters of the page Explore.
INSERT INTO fleet_dashboards(id, dashboard, position, kind, title, query, wide)
SELECT 'farm-' || column1, 'Farm (made-up readings)', column1, column2, column3, column4, 0
FROM (VALUES
  (1, 'chart', 'Speed of the van', 'stream=route&field=speed&span=180000'),
  (2, 'chart', 'Cold chain', 'stream=cooling&field=temperature'),
  (3, 'chart', 'Greenhouse', 'stream=air&field=temperature'),
  (4, 'chart', 'Solar roof', 'stream=solar&field=power'))
